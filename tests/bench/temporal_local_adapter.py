"""Temporal again, with local activities. They run in the workflow's own task, and their results are recorded together when that
task ends. So this is its fastest way, but a crash repeats every step since then."""

from bench import temporal_adapter

absent = temporal_adapter.absent


def about() -> dict[str, str]:
    return {**temporal_adapter.about(), "sync": "the results of a workflow task's steps together, when that task ends"}


class Adapter(temporal_adapter.Adapter):
    is_local = True
