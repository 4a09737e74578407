"""Reads the address of a database as people paste it: a URL or libpq's keywords, perhaps written for another library.

No error here quotes the address, because it is unknown where the password of a damaged one is.
"""

from __future__ import annotations

import re
from contextlib import suppress
from urllib.parse import unquote

import psycopg
from psycopg.conninfo import conninfo_to_dict

from durable.storage.urls import split_url, unwrapped, without_password

OWN = {"schema": "durable", "lease": "10", "pool": "10", "check_submits": "on"}
"""The parameters that durable adds to those of libpq, with their defaults."""
_IGNORED = re.compile(
    r"""pgbouncer | connection_limit | pool_timeout | socket_timeout | (prepared_)?statement_cache_size | prepareThreshold
    | max_(idle_)?connection_lifetime | pool_(max|min)_conns | pool_mode | supa | workaround
    | uselibpqcompat | serverVersion | charset""",
    re.VERBOSE,
)
"""The parameters with which Prisma, Supabase and others tune their own drivers. None of them concerns security."""
_RENAMED = {"ssl": "sslmode", "ApplicationName": "application_name"}
_SSL_MODES = {"true": "require", "false": "disable", "no-verify": "require"}
_SCHEME = re.compile(r"(?i)(?:postgres(?:ql)?|postgis|pgsql|psql)(?:\+\w+)?://")
_PAIR = r"(\w+)\s*=\s*('(?:\\.|[^\\'])*'|(?!')(?:\\.|[^\s\\])*)(?:\s+|$)"


def parameters(address: str) -> dict[str, str]:
    """Return the parameters for libpq, and those of `OWN`. Raises `ValueError`."""
    text, shown = unwrapped(address), without_password(address)
    found = _of_url(_SCHEME.sub("postgresql://", text, count=1)) if _SCHEME.match(text) else _of_keywords(text)
    if found is None or _has_stray_password(found):
        raise ValueError(
            f"cannot read the address of the database {shown!r}. Write it as postgresql://user:password@host:5432/name?a=1&b=2, "
            "and percent-encode any space or @ / ? & % in the password; or as host=... dbname=... user=..."
        )
    given = {_RENAMED.get(name, name): value for name, value in found.items() if not _IGNORED.fullmatch(name)}
    if "sslmode" in given:
        mode = found.get("sslmode", given["sslmode"])
        given["sslmode"] = _SSL_MODES.get(mode.lower(), mode)
    known = {option.keyword.decode() for option in psycopg.pq.Conninfo.get_defaults()} | OWN.keys()
    if unknown := [name for name in given if name not in known]:
        is_safe = re.search(rf"\b{re.escape(unknown[0])}\s*=", re.split(r"(?i)password|pwd", text)[0])  # or it may be part of one
        what = f"the parameter {unknown[0]!r}, which" if is_safe else "a parameter that"
        raise ValueError(f"the address {shown!r} has {what} neither libpq nor durable knows. Remove it, or use libpq's name.")
    return OWN | given


def _of_url(url: str) -> dict[str, str] | None:
    place, _, query = url.partition("?")
    pairs = [each.split("=", 1 if each.startswith(("password=", "options=")) else -1) for each in query.split("&") if each]
    parts = split_url(url)
    if parts is not None and not re.search(r"[&;]\w+=", parts["place"]) and all(len(pair) == 2 for pair in pairs):
        with suppress(psycopg.Error, UnicodeError):
            found = {name: str(value) for name, value in conninfo_to_dict(place).items()}
            return found | {unquote(name): unquote(value, errors="strict") for name, value in pairs}
    return None


def _of_keywords(text: str) -> dict[str, str] | None:
    found, at = {}, 0
    while pair := re.compile(_PAIR).match(text, at):
        value, at = pair[2][1:-1] if pair[2].startswith("'") else pair[2], pair.end()
        found[pair[1]] = re.sub(r"\\(.)", r"\1", value)
    return found if found and at == len(text) else None


def _has_stray_password(found: dict[str, str]) -> bool:
    """Whether a password may have slipped into another parameter, which the server or libpq would quote in an error."""
    others = "\n".join(value for name, value in found.items() if name not in ("password", "sslpassword"))
    is_cut = any("\0" in value for value in found.values())
    return is_cut or bool(re.search(r"(?i)(password|pwd)\s*=|://.*@", others)) or not re.fullmatch(r"[\d,]*", found.get("port", ""))
