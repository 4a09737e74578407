"""Controls access to the page, and what a browser may do with its responses.

A browser treats all ports of a host as one *site*, so a ``SameSite`` cookie does not stop a page on another port from posting a
form here. A change must therefore come from this page's own *origin*, however the visitor was let in.
"""

from __future__ import annotations

import hashlib
import hmac
import inspect
import re
from collections.abc import Awaitable, Callable
from urllib.parse import quote, unquote

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

Allow = Callable[[Request], bool | Awaitable[bool]]
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",  # with no-referrer, our own forms would send `Origin: null`
}
_DEFAULT_PORTS = {"http": "80", "https": "443"}
_TOKEN_IN_QUERY = re.compile(r"(?:^|[?&])token=([^&]*)")
"""People add "?token=" even to an address that has a query, and do not escape a token's "+"."""


class Guard:
    """ASGI middleware around the whole page. `durable.ui.app` explains its arguments."""

    def __init__(self, app: ASGIApp, allow: Allow | None, token: str | None, metrics_token: str | None = None) -> None:
        if (allow is None) == (token is None) or not (allow is None or callable(allow)):
            raise TypeError("say who may see the web UI: give either allow=, a function of the request, or token=")
        if not all(each is None or re.fullmatch(r"[!-~]{16,}", each) for each in (token, metrics_token)):
            raise ValueError("a token takes 16 or more ASCII characters without spaces; secrets.token_urlsafe() makes one")
        if metrics_token is not None and metrics_token == token:
            raise ValueError("the token for metrics must differ from the web UI's, or it could press the web UI's buttons")
        self._app = app
        self._allow = allow
        self._token = token
        self._metrics_token = metrics_token

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        instead = await self._check(Request(scope)) if scope["type"] == "http" else None
        await (instead or self._app)(scope, receive, with_headers)

    async def _check(self, request: Request) -> Response | None:
        """Return an answer to send instead of the page's, or None to let the request through."""
        if request.method not in ("GET", "HEAD") and not _is_from_here(request):
            return PlainTextResponse(_why_not_from_here(request), 403)
        is_scrape = request.method in ("GET", "HEAD") and request.scope["path"] in ("/metrics", f"{root_of(request)}/metrics")
        if is_scrape and _matches(_bearer(request), self._metrics_token):
            return None
        if self._allow is None:
            return self._check_token(request)
        may_block = not inspect.iscoroutinefunction(self._allow)
        allowed = await run_in_threadpool(self._allow, request) if may_block else self._allow(request)
        if inspect.isawaitable(allowed):
            allowed = await allowed
        return None if allowed else PlainTextResponse("You are not allowed to do this.", 403)

    def _check_token(self, request: Request) -> Response | None:
        host = request.headers.get("host", "")
        home = root_of(request) + "/"
        cookie = f"durable-{hashlib.sha256(host.encode()).hexdigest()[:8]}"  # pages on other ports share the cookie jar
        query = request.scope["query_string"].decode("latin-1")
        given = next((each for each in map(unquote, _TOKEN_IN_QUERY.findall(query)) if _matches(each, self._token)), None)
        if given is not None:
            path = request.scope["path"]  # it lacks the root if a proxy has stripped that
            page = quote(path.removeprefix(home).lstrip("/")) if path.startswith(home) else ""  # "//" would name another host
            rest = _TOKEN_IN_QUERY.sub("", query).lstrip("&")
            welcome = RedirectResponse(f"{home}{page}{'?' * bool(rest)}{rest}", 303)
            welcome.set_cookie(cookie, given, path=home, httponly=True, secure=request.scope.get("scheme") == "https")
            return welcome
        if _matches(request.cookies.get(cookie, ""), self._token) or _matches(_bearer(request), self._token):
            return None
        advice = (
            f"Add {'&' if query else '?'}token=... to this address, before any #. `durable ui` prints the token when it starts; a "
            "mounted UI gets it as token=."
        )
        if _TOKEN_IN_QUERY.search(query):
            advice = "That token is wrong. `durable ui` prints a new one whenever it starts; a mounted UI gets it as token=."
        if request.method == "POST":
            advice = f"Nothing was done. {advice}"
        return PlainTextResponse(advice, 401, {"WWW-Authenticate": "Bearer"})


def _bearer(request: Request) -> str:
    return re.sub(r"(?i)^bearer +", "", request.headers.get("authorization", ""))


def _matches(given: str, token: str | None) -> bool:
    return token is not None and given.isascii() and hmac.compare_digest(given, token)


def root_of(request: Request) -> str:
    """Return the path under which the page is mounted, without a trailing slash."""
    return str(request.scope.get("root_path", "")).rstrip("/")


def _is_from_here(request: Request) -> bool:
    """``Sec-Fetch-Site`` is reliable behind a proxy that rewrites ``Host``, but browsers send it only to HTTPS and to loopback."""
    if site := request.headers.get("sec-fetch-site"):
        return site == "same-origin"
    scheme, _, authority = request.headers.get("origin", "").lower().partition("://")
    if (default_port := _DEFAULT_PORTS.get(scheme)) is None or (origin := _host_and_port(authority, default_port)) is None:
        return False

    def first(header: str) -> str:
        """Return what the proxy nearest to the browser has said. Another site's form cannot set these headers."""
        return request.headers.get(header, "").partition(",")[0].strip()

    forwarded = re.search(r'(?i)(?:^|;) *host="?([^";]*)', first("forwarded"))
    hosts = first("host"), first("x-forwarded-host"), forwarded[1] if forwarded else ""
    return any(origin == _host_and_port(host, port) for host in hosts for port in (default_port, first("x-forwarded-port")))


def _host_and_port(authority: str, default_port: str) -> tuple[str, int] | None:
    """Return a form in which two spellings of one address are equal, or None if it is no address.

    >>> _host_and_port("Shop.Test.", "80"), _host_and_port("[::1]:8000", "80"), _host_and_port("shop.test:http", "80")
    (('shop.test', 80), ('[::1]', 8000), None)
    """
    parts = re.fullmatch(r"(\[[0-9a-f:.]+\]|[^\s:/@\[\]]+)(?::([0-9]*))?", authority.lower())
    if parts is None or not re.fullmatch(r"[0-9]{1,5}", port := parts[2] or default_port):
        return None
    return parts[1].removesuffix("."), int(port)


def _why_not_from_here(request: Request) -> str:
    refusal = "This request did not come from the web UI itself. Nothing was done."
    if "sec-fetch-site" in request.headers:
        return refusal
    return (
        f"{refusal}\nIts Origin is {request.headers.get('origin')!r:.300}, and its Host is {request.headers.get('host')!r:.300}. "
        "If a proxy changes the Host, let it pass on the original with its port, as Host or as X-Forwarded-Host (in nginx: "
        "$http_host)."
    )
