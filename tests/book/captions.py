"""What the captions of the broken clusters tell a reader to do. A step is a button, a node to choose, or words to wait for."""

from typing import NamedTuple


class Caption(NamedTuple):
    figure: str
    steps: list[str]


CHARGED = "wait: and charged once"
WON = "wait: has paid twice. The order"
CAPTIONS = {
    "case-1": Caption(
        "cases.NoFsync",
        [
            *("Start", CHARGED, "Kill node-1", "node-2", "Kill node-2", "node-4", "Kill node-4"),
            *("node-1", "Start node-1", "node-2", "Start node-2", "node-4", "Start node-4", WON),
        ],
    ),
    "case-2": Caption("cases.OneDisk", ["Cut it off", "wait: node-2 and node-1", "Heal the cut", WON]),
    "case-3": Caption(
        "cases.OwnLog",
        [
            *("node-2", "Kill node-2", CHARGED, "node-1", "Kill node-1", "node-4", "Kill node-4"),
            *("node-2", "Start node-2", "node-4", "Start node-4", WON),
        ],
    ),
}
