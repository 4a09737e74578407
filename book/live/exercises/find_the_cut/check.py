"""Whether a link to the figure of the four nodes holds one cut after which node-3 is suspected, and not buried."""

from __future__ import annotations

from types import ModuleType

from bookstitch.cell import Wrong
from bookstitch.stage import Stage, parse_trail
from exercises.runs import moment
from four_nodes import VICTIM

from durable.cluster.membership.member import MemberStatus

LATER_MS = 100_000  # by then, a node that nobody hears has been buried


def check(code: ModuleType) -> str:
    given = moment(code.link, "dead-or-slow")
    if not given.get("do"):
        raise Wrong("This link holds no cut. Cut a path in the figure, press “Link”, and paste the address between the quotes.")
    try:
        played = Stage("who_is_there.WhoIsThere", int(given.get("seed", 1)), given["do"])
        pressed = [what for _, what in parse_trail(given["do"])]
    except ValueError as error:
        raise Wrong(f"The figure cannot play this link: {error}") from error
    if pressed not in (["w"], ["w", "w"], ["s"], ["s", "s"]):
        raise Wrong(f"This link holds more than one cut, or pauses {VICTIM}. Press “Reset”, cut once, and mend what you have cut.")
    played.play(played.now_ms + LATER_MS)
    believed: dict[MemberStatus, float] = {}  # since when somebody has believed it of node-3
    for belief in played.figure.nodes.swarm.beliefs:  # type: ignore[attr-defined]
        if belief.member.node_id == VICTIM:
            believed.setdefault(belief.member.status, belief.at)
    if MemberStatus.DEAD in believed:
        suspected_s = believed[MemberStatus.SUSPECT]
        dead_s = believed[MemberStatus.DEAD]
        raise Wrong(f"{VICTIM} is suspected after {suspected_s:.1f} s, and buried after {dead_s:.1f} s. Let it speak in between.")
    if MemberStatus.SUSPECT not in believed:
        helped = "node-1 does not reach it, and asks helpers that do"
        early = "it speaks again before anybody has missed it"
        raise Wrong(f"Nobody suspects {VICTIM}: {helped if 'w' in pressed else early}.")
    return f"{VICTIM} was heard in time. It denied the rumour, and its denial outranks every suspicion."
