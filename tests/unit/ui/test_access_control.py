"""The page knows its own origin in every spelling, and the token for metrics opens nothing else."""

from __future__ import annotations

import httpx
import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from support.memory_nodes import asynchronous

import durable
import durable.ui

TOKEN = "the-token-of-the-page"
FOR_METRICS = "the-token-for-metrics"


def browser(app) -> httpx.AsyncClient:
    return httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")


@pytest.mark.parametrize(
    ("origin", "headers", "is_own"),
    [
        ("http://shop", {"host": "shop:80"}, True),
        ("https://shop", {"host": "shop:443"}, True),
        ("http://shop:80", {"host": "SHOP."}, True),
        ("http://[::1]", {"host": "[::1]:80"}, True),
        ("https://shop", {"host": "app:8000", "x-forwarded-host": "shop:443, edge"}, True),
        ("http://shop:8080", {"host": "shop", "x-forwarded-port": "8080"}, True),
        ("http://shop:8080", {"host": "app", "forwarded": 'for=10.0.0.1;host="shop:8080", host=edge'}, True),
        ("http://shop", {"host": "shop:443"}, False),
        ("https://shop", {"host": "shop:80"}, False),
        ("http://shop:8080", {"host": "shop"}, False),
        ("http://shop", {"host": "shop:8080"}, False),
        ("http://", {"host": ""}, False),
        ("http://shop:" + "9" * 5_000, {"host": "shop"}, False),
    ],
    ids=lambda each: str(each)[:30],
)
@asynchronous
async def test_a_button_works_only_from_the_pages_own_origin(origin, headers, is_own) -> None:
    async with durable.open("memory:") as runtime, browser(durable.ui.app(runtime, allow=lambda request: True)) as page:
        answer = await page.post("/retry", headers={"origin": origin, **headers})
        assert answer.status_code == (303 if is_own else 403)
        assert len(answer.text) < 1_000


@pytest.mark.parametrize("root", ["", "/durable"])
@pytest.mark.parametrize("access", [{"token": TOKEN}, {"allow": lambda request: False}], ids=["token", "allow"])
@asynchronous
async def test_the_token_for_metrics_reads_only_metrics(root, access) -> None:
    async with durable.open("memory:") as runtime:
        app = durable.ui.app(runtime, metrics_token=FOR_METRICS, **access)
        async with browser(Starlette(routes=[Mount(root, app)]) if root else app) as page:
            assert (await page.get(f"{root}/metrics")).status_code in (401, 403)
            if "token" in access:
                assert "durable_up 1" in (await page.get(f"{root}/metrics", headers={"authorization": f"Bearer {TOKEN}"})).text
            page.headers.update({"authorization": f"Bearer {FOR_METRICS}", "origin": "http://shop"})
            assert "durable_up 1" in (await page.get(f"{root}/metrics")).text
            for path in "/", "/export?id=a", "/static/metrics", f"/?token={FOR_METRICS}":
                assert (await page.get(root + path)).status_code in (401, 403)
            for path in "/retry", "/do/metrics?id=a", "/metrics":
                assert (await page.post(root + path)).status_code in (401, 403)


def test_the_token_for_metrics_must_be_a_secret_of_its_own() -> None:
    for given, problem in (TOKEN, "must differ"), ("", "16 or more"):
        with pytest.raises(ValueError, match=problem):
            durable.ui.app(durable.open("memory:"), token=TOKEN, metrics_token=given)


@pytest.mark.parametrize("address", ["/ops/", "/ops/schedules", "/ops/execution?id=a%3Ftoken%3Db", "/ops/?tab=all&text=x"])
@pytest.mark.parametrize("separator", ["as advised", "?"])
@asynchronous
async def test_advice_on_the_token_leads_to_the_page_that_she_asked_for(address: str, separator: str) -> None:
    token = "a+token/in+base64=="
    async with durable.open("memory:") as orders:
        page = browser(Starlette(routes=[Mount("/ops", durable.ui.app(orders, token=token))]))
        advice = (await page.get(address)).text
        separator = advice.removeprefix("Add ")[0] if separator == "as advised" else separator
        assert (await page.get(f"{address}{separator}token={token}")).headers["location"] == address
        assert (await page.get(address)).status_code != 401


@asynchronous
async def test_token_leads_to_no_other_host() -> None:
    async with durable.open("memory:") as orders:
        answer = await browser(durable.ui.app(orders, token=TOKEN)).get(f"http://shop//other.example/?token={TOKEN}")
        assert answer.headers["location"] == "/other.example/"
