"""Whether a link to the figure of the two shops holds a kill after which the parcel is asked for again."""

from __future__ import annotations

from types import ModuleType

from bookstitch.cell import Wrong
from bookstitch.stage import Stage
from exercises.runs import moment

END_MS = 40_000


def check(code: ModuleType) -> str:
    given = moment(code.link, "two-shops")
    if not given.get("do"):
        raise Wrong(
            "This link holds no kill. Kill the machine in the figure, press “Link”, and paste the address between the quotes."
        )
    try:
        played = Stage("two_shops.TwoShops", int(given.get("seed", 1)), given["do"], END_MS)
    except ValueError as error:
        raise Wrong(f"The figure cannot play this link: {error}") from error
    workflow = played.figure.street.outside["workflow"]  # type: ignore[attr-defined]
    played.figure.close()
    runs = {step: sum(work.step == step for work in workflow.work) for step in ("charge", "ship")}
    if runs["ship"] < 2:
        again = "`charge` runs again" if runs["charge"] > 1 else "no function runs again"
        raise Wrong(f"With this link, {again}, and `ship` runs once. Kill the machine while the workflow ships.")
    return "The process died before the journal had the answer, so `ship` ran again. The carrier knew the key, so one parcel left."
