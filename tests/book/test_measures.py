"""The page of measures says what its result files say, and their figures hold what the book claims."""

import json
import math
import re
import statistics
from pathlib import Path
from typing import Any

import pytest
from bench import cluster_figures, ring_bench, stats
from bench.page import PAGE, STORES, page, stores_table
from bench.studies import read_studies

ROOT = Path(__file__).resolve().parents[2]
MEASURES = ROOT / "book" / "measures"


@pytest.fixture(scope="module")
def published() -> dict[str, dict[str, Any]]:
    return read_studies(MEASURES)


def test_the_page_of_measures_is_what_the_result_file_says(published: dict[str, dict[str, Any]]) -> None:
    document = json.loads((MEASURES / "bench.json").read_text())
    assert (ROOT / PAGE).read_text() == page(document, published)
    assert (ROOT / STORES).read_text() == stores_table(document)
    assert {chart.name for chart in MEASURES.glob("*.svg")} == set(re.findall(r"[\w-]+\.svg", (ROOT / PAGE).read_text()))


def test_the_published_figures_of_membership_hold_what_is_claimed(published: dict[str, dict[str, Any]]) -> None:
    """SWIM, sections 3.1, 4.1 and 4.2, and Lifeguard's evaluation, by the numbers that the book shows."""
    values = published["W11"]["values"]
    for point in values["detection"]:
        mean = statistics.mean(point["periods"])
        runs = len(point["periods"])
        expected = cluster_figures.expected_periods(point["members"], point["crashes"])
        assert abs(mean - expected) < 3 * statistics.stdev(point["periods"]) / runs**0.5
        assert mean < cluster_figures.DETECTION or point["members"] >= 30
    assert all(abs(point["datagrams"] - 2.0) < 0.05 for point in values["load"] if point["members"] <= 100)
    news = {point["members"]: statistics.mean(point["seconds"]) for point in values["spread"] if not point["loss"]}
    base, slope = cluster_figures.log_fit(list(news), list(news.values()))
    assert slope > 0
    assert all(abs(base + slope * math.log(n) - seconds) < 0.15 for n, seconds in news.items())
    agreed = {point["preset"]: point["seconds"] for point in values["agreement"] if point["members"] == 5}
    assert stats.quantile(agreed["default"], 0.5) <= 7.5
    assert stats.quantile(agreed["default"], 0.99) <= 10.5
    assert all(max(point["seconds"]) <= 3.0 for point in values["join"])
    assert sum(hour["false_deaths"] for hour in values["hours"]) == 0
    assert [point["false_deaths"] for point in values["five"] if point["lifeguard"]] == [0]
    two = [point for point in values["pauses"] if point["pause_s"] == 2.0 and point["lifeguard"]]
    assert max(two[0]["false_deaths"]) <= 2
    assert sum(sum(point["of_healthy"]) for point in values["slow"] if point["lifeguard"]) == 0


def test_the_published_figures_of_the_ring_hold_what_is_claimed(published: dict[str, dict[str, Any]]) -> None:
    """Counts only: how fast it is next to uhashring is on the page, and no assertion."""
    values = published["W10"]["values"]
    for point in values["moved"]:
        error = ring_bench.deviation(point["nodes"]) / len(point["shares"]) ** 0.5
        assert abs(statistics.mean(point["shares"]) - 1 / (point["nodes"] + 1)) < 3 * error
        assert point["between_others"] == 0
    assert values["spread"]["keys"]["node_1_to_10"] <= 1.25
    assert values["spread"]["partitions"]["node_1_to_10"] <= 1.5
