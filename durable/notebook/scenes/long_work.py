"""`work_strip`: which pieces of some long work were saved by a kill, which were done again, and which were new."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from durable.notebook.figure import Figure
from durable.notebook.scenes import shapes
from durable.notebook.scenes.shapes import BAND_HEIGHT, KEY_HEIGHT, WIDTH, Paint, box, label

PIECES_MAX = 16
"""More numbers would not fit side by side."""
PIECE_HEIGHT = 32
HEADING_HEIGHT = 20
GUTTER = 3


def work_strip(before: Sequence[int], after: Sequence[int], noun: str = "piece", replayed: Collection[int] = ()) -> Figure:
    """Draw numbered pieces of work twice: as the killed process left them, and as the next process dealt with them.

    A piece that only the first process did counts as saved. Raises `ValueError` for more than 16 pieces.

    Args:
        before: the pieces that were done before the kill.
        after: the pieces that were done after it.
        noun: what a piece is, such as "picture".
        replayed: the saved pieces whose answers came from the journal. The other saved pieces were skipped.
    """
    pieces = sorted({*before, *after})
    if not 1 <= len(pieces) <= PIECES_MAX:
        raise ValueError(f"work_strip draws 1 to {PIECES_MAX} pieces, and got {len(pieces)}")
    twice = [piece for piece in pieces if piece in before and piece in after]
    fates: list[tuple[Paint, str, list[int]]] = [
        ("safe", "saved, and skipped", [piece for piece in pieces if piece not in after and piece not in replayed]),
        ("pale", "answered from the journal", [piece for piece in pieces if piece not in after and piece in replayed]),
        ("twice", "done twice", twice),
        ("once", "new", [piece for piece in pieces if piece not in before]),
    ]
    paints_before: list[Paint] = ["twice" if piece in twice else "once" if piece in before else "open" for piece in pieces]
    paints_after = [paint for piece in pieces for paint, _, members in fates if piece in members]

    band_top = HEADING_HEIGHT + PIECE_HEIGHT + 4
    top_after = band_top + BAND_HEIGHT
    keys_top = top_after + HEADING_HEIGHT + PIECE_HEIGHT + 10
    drawn = [_strip(0, f"Each {noun} in the first process", pieces, paints_before), shapes.band(band_top)]
    drawn.append(_strip(top_after, f"Each {noun} in the second process", pieces, paints_after))
    keys = [(paint, f"{words}: {_listed(members)}") for paint, words, members in fates if members]
    if not twice:
        keys.append(("open", "done twice: nothing"))
    drawn += [shapes.key(0, keys_top + KEY_HEIGHT * row, paint, words) for row, (paint, words) in enumerate(keys)]

    moment = f"after {noun} {before[-1]}" if before else f"before the first {noun}"
    summary = f"Killed {moment}. Done twice: {_listed(twice)}."
    return shapes.scene(drawn, keys_top + KEY_HEIGHT * len(keys), summary)


def _listed(pieces: Sequence[int]) -> str:
    is_a_range = len(pieces) > 2 and pieces[-1] - pieces[0] == len(pieces) - 1
    return f"{pieces[0]} to {pieces[-1]}" if is_a_range else ", ".join(map(str, pieces)) or "nothing"


def _strip(top: float, title: str, pieces: Sequence[int], paints: Sequence[Paint]) -> str:
    pitch = WIDTH / len(pieces)
    drawn = [label(0, top + 13, title, "durable-strong", anchor="start")]
    for index, (piece, paint) in enumerate(zip(pieces, paints, strict=True)):
        drawn.append(box(pitch * (index + 0.5), top + HEADING_HEIGHT, pitch - GUTTER, paint, str(piece), height=PIECE_HEIGHT))
    return "".join(drawn)
