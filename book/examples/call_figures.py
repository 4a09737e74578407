"""The states of a call, drawn from the table that the runtime obeys."""

from durable.notebook import Figure, state_diagram
from durable.runtime.calls import CALL_TRANSITIONS


def states() -> Figure:
    return state_diagram({(state, cause): following for (state, following), cause in CALL_TRANSITIONS.items()})
