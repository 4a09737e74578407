"""Chapter 3: runs the bodies of functions on the event loop, in threads, or in separate processes.

In reading order: `runner` (attempts, timeouts, cancellation), `endings`, `threads`, `django` (its connections), `processes`,
`still` (the warning about a stuck queue). `durable.runtime.calls` decides what happens to a result.
"""
