"""Caches the results of notebooks and directives, and detects when a result is stale.

A result is a file in the `store`. Its name is a hash of the inputs that are known before the run (`fingerprints`). The file also
lists the other files that the run was seen to use, and it is stale once one of them has changed. The `file_tracer` logs them,
with the help of `shell_commands`, and `traces` reads its log. Where the tracer may be blind, whole `file_groups` count instead. A
directive gets its result from `rendering.directive_cache`, and `child` is the process that computes it.
"""
