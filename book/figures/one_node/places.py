"""Places, one above the other, and things that travel between them. Blue is what the story follows, and red is a fault."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from bookstitch.markup import Markup, tag

from durable.notebook import Figure

STYLE = """
.pl-frame{container-type:inline-size;font-size:14px;max-width:46rem;print-color-adjust:exact}
.pl-frame *{box-sizing:border-box}
.pl-place{display:grid;grid-template-columns:190px minmax(0,1fr);gap:2px 10px;align-items:center;min-height:56px;padding:5px 12px;
 border:1.5px solid transparent;border-radius:8px;background:#8881}
.pl-place.pl-solid{border-color:currentColor;background:none}
.pl-place.pl-dead{border:1.5px dashed #d55e00;background:none}
.pl-name{line-height:1.3}
.pl-name b{font-weight:650}
.pl-name span{display:block;font-size:12px;opacity:.8}
.pl-dead .pl-name b{text-decoration:line-through}
.pl-things{display:flex;flex-wrap:wrap;gap:4px 6px;align-items:center;min-height:26px}
.pl-thing{padding:0 9px;border:1.5px solid transparent;border-radius:7px;font-size:13px;line-height:23px;white-space:nowrap;
 background:#8883;position:relative;z-index:1}
.pl-thing.pl-new{border-color:#2b8fcb;background:#0072b222;font-weight:600}
.pl-thing.pl-safe{background:#0072b2;color:#fff;font-weight:600}
.pl-thing.pl-held{border:1.5px dashed #888;background:none}
.pl-thing.pl-fault{background:#b84800;color:#fff;font-weight:600}
.pl-thing.pl-words{padding:0;background:none}
.pl-thing.pl-code{padding:0;background:none;font-family:"JetBrains Mono",ui-monospace,monospace;font-size:min(13px,3.6cqw)}
.pl-way{height:22px;padding-left:213px;font-size:13px;font-weight:700;line-height:22px;white-space:nowrap}
@container (max-width:560px){
.pl-place{grid-template-columns:minmax(0,1fr);align-content:start;min-height:var(--narrow);padding:5px 8px}
.pl-name span{display:inline;margin-left:6px}
.pl-thing{font-size:12px;padding:0 6px}
.pl-way{padding-left:10px}}
""".replace("\n", "")


class Thing(NamedTuple):
    """A "new" thing is the story's, and becomes "safe" on the disk. It comes from ``source``, and keeps its ``key``."""

    words: str
    look: Literal["", "new", "safe", "held", "fault", "words", "code"] = ""
    key: str | None = None
    source: str | None = None


class Place(NamedTuple):
    name: str
    note: str
    things: Sequence[Thing] = ()
    look: Literal["", "solid", "dead"] = ""
    way: str = ""
    """What happens now between this place and the next."""


def picture(*places: Place, narrow_px: int = 88) -> Figure:
    """Draw the places. On a narrow page each is ``narrow_px`` high, so that it has room for all that will come."""
    parts: list[Markup] = []
    for place in places:
        things = (
            tag("div", it.words, class_=f"pl-thing pl-{it.look}", data_key=it.key, data_from=it.source) for it in place.things
        )
        name = tag("div", tag("b", place.name), tag("span", place.note), class_="pl-name")
        parts.append(tag("div", name, tag("div", *things, class_="pl-things"), class_=f"pl-place pl-{place.look}"))
        parts.append(tag("div", place.way, class_="pl-way"))
    words = " ".join(f"{place.name}: {', '.join(thing.words for thing in place.things) or 'nothing'}." for place in places)
    frame = tag("div", *parts[:-1], class_="pl-frame", role="img", aria_label=words, style=f"--narrow:{narrow_px}px")
    return Figure(f"<style>{STYLE}</style>{frame}", words)
