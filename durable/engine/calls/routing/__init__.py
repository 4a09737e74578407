"""Runs the body of ``@function(on="gpu")`` in a process that has ``NodeConfig(serves=["gpu"])``.

The execution stays with its owner, and so do the journal, the retry policy, the timeout and the limits. If the owner serves the
label itself, it just runs the body. Otherwise three parties talk by ordinary requests, so this works wherever a desk does::

    dispatcher (the execution's owner)       board (the owner of "calls:gpu")       server (serves "gpu")
        OfferCalls: these calls wait    -->
                                             <--  TakeCalls: which could I run?
        <-----------------------------------------  ClaimCall: give me this one
        <-----------------------------------------  ReportCall: progress, and at last the reply

The board only holds hints, in memory. Offers are repeated every second, so a lost hint or a lost board costs only time. The
dispatcher alone decides who gets an attempt. A server reports at least once a second, and learns from the answer whether the
attempt is still wanted. If it falls silent, it loses its lease.

Read `dispatcher`, `leases`, `board`, `server`. A process loads them only when it needs them.
"""
