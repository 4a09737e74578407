"""A seeded property test for the places where features meet: `python -m histories --help`, or `nox -s histories`.

A *history* is many executions on one timeline of interruptions, each with its own events from outside. There are three kinds:

- `trial` draws each order's workflow from the operations (`program`). After every tick, each must stand where the `model` says.
- `deploy_trial` runs the workflows of `shop` through deploys, deadlines, reused ids and retention, and checks invariants.
- `twin_trial` plays each history with and without a bad deploy, and compares the clean-ups.

`stores` has the same levers for a folder, a simulated cluster and PostgreSQL.
"""
