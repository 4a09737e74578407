"""A browser without scripts for the web UI, and a shop whose ledger shows what each button has done."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

import httpx
from bs4 import BeautifulSoup

import durable
import durable.ui
from durable import Context
from durable.ui.forms import fork_id

LEDGER: list[str] = []
BANK = {"is_up": False}


class CourierConnectionError(Exception):
    pass


@durable.function("tabs-charge", retry=durable.RetryPolicy(max_attempts=1))
async def charge(order: str) -> None:
    if not BANK["is_up"]:
        kind = CourierConnectionError if "courier" in order else ValueError if "declined" in order else ConnectionError
        raise kind("no payment")
    LEDGER.append(order)


@durable.function("tabs-note")
async def note(text: str) -> None:
    LEDGER.append(text)


@durable.workflow("tabs-sell")
async def sell(ctx: Context, order: str) -> None:
    await ctx.call(charge, order)


@durable.workflow("tabs-loan")
async def loan(ctx: Context) -> list[bool]:
    return [await ctx.receive("approval", bool), await ctx.receive("approval", bool)]


@durable.workflow("tabs-bill")
async def bill(ctx: Context, region: str = "everybody") -> None:
    await ctx.call(note, region)


@durable.workflow("tabs-long-error")
async def long_error(ctx: Context) -> None:
    raise ValueError("line\n" * 500 + "the end")


async def fail(runtime: Any, *orders: str) -> None:
    """Make orders fail, with the error that each id names. A retry succeeds."""
    BANK["is_up"] = False
    for handle in await runtime.submit_many(sell, {order: order for order in orders}):
        with suppress(durable.WorkflowFailed):
            await handle
    BANK["is_up"] = True


async def fork_as_release_13(runtime: Any, workflow_id: str) -> None:
    """Fork a failure at its first step, as the button of that release did."""
    handle = runtime.handle(workflow_id)
    await handle.fork(0, fork_id(await handle.metadata()))


async def _everybody(request: Any) -> bool:
    """It is async, because virtual time does not wait for a thread."""
    return True


class Tab:
    def __init__(self, runtime: Any) -> None:
        transport = httpx.ASGITransport(durable.ui.app(runtime, allow=_everybody))
        origin = "http://shop"
        self._http = httpx.AsyncClient(transport=transport, base_url=origin, headers={"Origin": origin}, follow_redirects=True)

    async def open(self, url: str, method: str = "GET", **fields: Any) -> Tab:
        self.answer = await self._http.request(method, url, **fields)
        self.page = BeautifulSoup(self.answer.text, "html.parser")
        return self

    async def follow(self, words: str, selector: str = "a") -> Tab:
        return await self.open(self.find(selector, words)["href"])

    async def press(self, words: str, **typed: str) -> Tab:
        return await self.open(**self.filled(words, **typed))

    def find(self, selector: str, words: str) -> Any:
        return next((each for each in self.page.select(selector) if re.match(words, each.get_text())), None)

    def filled(self, words: str, **typed: str) -> dict[str, Any]:
        """Return the request that the first button with these words makes."""
        button = self.find("button", words)
        form = button.find_parent("form")
        inputs = [each for each in form.select("input[name]") if each.get("type") != "checkbox" or each.has_attr("checked")]
        fields = {each["name"]: each.get("value", "") for each in inputs}
        fields |= {each["name"]: (each.select_one("[selected]") or each.option)["value"] for each in form.select("select")}
        fields |= typed | ({button["name"]: button["value"]} if button.has_attr("name") else {})
        if form.get("method") == "post":
            return {"url": form.get("action", self.answer.url), "method": "POST", "data": fields}
        return {"url": self.answer.url.path, "params": fields}

    def tick_all(self) -> None:
        for box in self.page.select("tbody input[type=checkbox]"):
            box["checked"] = ""

    def tick(self, words: str) -> None:
        self.find("label", words).input.attrs.update(checked="", value="on")

    def text(self, selector: str = "main") -> str:
        return " ".join(" ".join(each.get_text(" ") for each in self.page.select(selector)).split())

    @property
    def said(self) -> str:
        """The notice, or the refusal."""
        return self.text("main > [role=status], .problem")

    @property
    def is_green(self) -> bool:
        return bool(self.page.select(".notice"))
