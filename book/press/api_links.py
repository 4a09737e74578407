"""Links each name that a page writes as code to its entry in the reference.

A page may write `durable.open`, `RetryPolicy(max_attempts=3)`, `@durable.function`, `ctx.receive` or `NodeConfig.keep`. A single
word is a link only if it cannot mean anything else: `crash_everywhere` is one, and `run` is not. Inside the reference, a single
word may also name a member of the same class, or a function of the same module.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import Any
from weakref import WeakKeyDictionary

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.transforms.post_transforms import SphinxPostTransform
from sphinx.util.nodes import make_refnode

from press.reference import origins

VARIABLES = {"ctx": "Context", "handle": "WorkflowHandle", "runtime": "NodeRuntime", "orders": "NodeRuntime", "saga": "Saga"}
"""The names that the book gives to objects of these classes."""
NAME = re.compile(r"(?:await |async with |with |raise |except |@)?([A-Za-z_][\w.]*)(?:\(.*\))?")
UNMISTAKABLE = re.compile(r".*(?:[._]|[a-z][A-Z]).*|Context|Limit|Status|Keyring|Observer|Overloaded|Unreachable|Unanswered")
"""Dotted names and names of several words, and those single words that the book uses in no other sense."""

TOP_LEVEL = ("class", "exception", "function", "data")  # the kinds of entry that are not members of a class

_spellings: WeakKeyDictionary[BuildEnvironment, dict[str, str]] = WeakKeyDictionary()


def on_check_consistency(_app: Sphinx, env: BuildEnvironment) -> None:
    _spellings.pop(env, None)  # pages were read, so there may be new entries


def spellings(env: BuildEnvironment) -> dict[str, str]:
    """Return the full name of an entry for each way to write it. A short form that two entries share is left out."""
    if env not in _spellings:
        full = list(env.domaindata["py"]["objects"])
        tails = [(".".join(parts[at:]), name) for name in full for parts in [name.split(".")] for at in range(1, len(parts))]
        shared = Counter(tail for tail, _ in tails)
        found = {tail: name for tail, name in tails if shared[tail] == 1 or name == f"durable.{tail}"}
        entries = {defined: name for name, defined in origins(env, "entries").items()}
        found |= {name: entries[defined] for name, defined in origins(env, "public").items() if defined in entries}
        _spellings[env] = found | {name: name for name in full}
    return _spellings[env]


def candidates(node: nodes.literal) -> list[str]:
    """Return the spellings that this code may stand for, the likeliest first."""
    if not (found := NAME.fullmatch(node.get("api") or " ".join(node.astext().split()))):
        return []
    first, dot, rest = found[1].partition(".")
    name = VARIABLES.get(first, first) + dot + rest if dot else first
    entry = next((each for each in ancestors(node) if isinstance(each, addnodes.desc)), None)
    if entry is None:
        return [name] if UNMISTAKABLE.fullmatch(name) else []
    signature: Any = entry[0]
    if name in (parameter.astext().partition(":")[0].partition("=")[0] for parameter in signature.findall(addnodes.desc_parameter)):
        return []
    module = signature.get("module")
    owner = signature.get("fullname", "").partition(".")[0]
    return [f"{module}.{owner}.{name}", f"{module}.{name}", *([name] if UNMISTAKABLE.fullmatch(name) or name[0].isupper() else [])]


def ancestors(node: nodes.Node) -> list[nodes.Node]:
    return [node.parent, *ancestors(node.parent)] if node.parent else []


def takes_no_links(node: nodes.Node) -> bool:
    """A tap on a quiz's answer must choose that answer."""
    is_answers = isinstance(node, nodes.Element) and "quiz-answers" in node["classes"]
    return is_answers or isinstance(node, nodes.reference | nodes.title | nodes.rubric)


def link(app: Sphinx, page: str, name: str, content: nodes.Element) -> nodes.reference:
    entry = app.env.domaindata["py"]["objects"][name]
    made = make_refnode(app.builder, page, entry.docname, entry.node_id, content, name)
    made["classes"].append("api-link")
    return made


class LinkNames(SphinxPostTransform):
    default_priority = 20  # after references are resolved, so that code in a link is recognised as such

    def run(self, **_: Any) -> None:
        known = spellings(self.env)
        for node in list(self.document.findall(nodes.literal)):
            if any(map(takes_no_links, ancestors(node))):
                continue
            if name := next((known[each] for each in candidates(node) if each in known), None):
                node.parent.replace(node, link(self.app, self.env.docname, name, node.deepcopy()))


def on_missing_reference(
    app: Sphinx, env: BuildEnvironment, node: addnodes.pending_xref, content: nodes.Element
) -> nodes.Element | None:
    """Link a type in a signature if it has an entry. Any other type is plain text, and no cause for a warning."""
    if node.get("refdomain") != "py":
        return None
    name = spellings(env).get(node["reftarget"])
    return link(app, env.docname, name, content) if name and env.domaindata["py"]["objects"][name].objtype in TOP_LEVEL else content
