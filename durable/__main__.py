"""``python -m durable`` is ``durable``.

Read next: `durable.ui`.
"""

from durable.cli import main

raise SystemExit(main())
