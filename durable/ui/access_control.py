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


class Guard:
    """ASGI middleware around the whole page. `durable.ui.app` explains ``allow`` and ``token``."""

    def __init__(self, app: ASGIApp, allow: Allow | None, token: str | None) -> None:
        if (allow is None) == (token is None) or not (allow is None or callable(allow)):
            raise TypeError("say who may see the page: give either allow=, a function of the request, or token=")
        if token is not None and not re.fullmatch(r"[!-~]{16,}", token):
            raise ValueError("a token takes 16 or more ASCII characters without spaces; secrets.token_urlsafe() makes one")
        self._app = app
        self._allow = allow
        self._token = token or ""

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
        if self._allow is None:
            return self._check_token(request)
        may_block = not inspect.iscoroutinefunction(self._allow)
        allowed = await run_in_threadpool(self._allow, request) if may_block else self._allow(request)
        if inspect.isawaitable(allowed):
            allowed = await allowed
        return None if allowed else PlainTextResponse("You are not allowed to do this.", 403)

    def _check_token(self, request: Request) -> Response | None:
        host, home = request.headers.get("host", ""), root_of(request) + "/"
        cookie = f"durable-{hashlib.sha256(host.encode()).hexdigest()[:8]}"  # pages on other ports share the cookie jar
        if self._is_token(request.query_params.get("token", "")):
            welcome = RedirectResponse(home, 303)
            welcome.set_cookie(cookie, self._token, path=home, httponly=True, secure=request.scope.get("scheme") == "https")
            return welcome
        bearer = re.sub(r"(?i)^bearer +", "", request.headers.get("authorization", ""))
        if self._is_token(request.cookies.get(cookie, "")) or self._is_token(bearer):
            return None
        advice = "Open the address that ends in ?token=..., which `durable ui` prints when it starts."
        return PlainTextResponse(advice, 401, {"WWW-Authenticate": "Bearer"})

    def _is_token(self, given: str) -> bool:
        return given.isascii() and hmac.compare_digest(given, self._token)


def root_of(request: Request) -> str:
    """Return the path under which the page is mounted, without a trailing slash."""
    return str(request.scope.get("root_path", "")).rstrip("/")


def _is_from_here(request: Request) -> bool:
    """``Sec-Fetch-Site`` is reliable behind a proxy that rewrites ``Host``, but browsers send it only to HTTPS and to loopback."""
    if site := request.headers.get("sec-fetch-site"):
        return site == "same-origin"
    forwarded = request.headers.get("x-forwarded-host", "").partition(",")[0].strip()  # another site's form cannot set it
    origin = request.headers.get("origin", "").partition("://")[2].lower()
    return bool(origin) and origin in (request.headers.get("host", "").lower(), forwarded.lower())


def _why_not_from_here(request: Request) -> str:
    refusal = "This request did not come from the page itself. Nothing was done."
    if "sec-fetch-site" in request.headers:
        return refusal
    return (
        f"{refusal}\nIts Origin is {request.headers.get('origin')!r}, and its Host is {request.headers.get('host')!r}. If a proxy "
        "changes the Host, let it pass on the original with its port, as Host or as X-Forwarded-Host (in nginx: $http_host)."
    )
