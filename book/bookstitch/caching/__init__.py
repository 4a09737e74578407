"""Keeps what notebooks and directives have worked out, and knows when a result is stale.

A result is a file in the `store`. Its name is a hash of the inputs that are known before the run (`fingerprints`). The file also
lists the other files that the run was seen to use (`file_tracer`), and it is stale once one of them has changed. `directive_cache`
is how a directive asks for a result, and `child` is the process that works one out.
"""
