"""A seeded property test for the places where features meet: `python -m histories --help`, or `nox -s histories`.

A *history* has many orders, each with a workflow drawn from the operations (`program`). They share one timeline of interruptions,
and each gets its own events from outside (`trial`). After every tick, each order must stand where the `model` says. `stores` has
the same levers for a folder, a simulated cluster and PostgreSQL.
"""
