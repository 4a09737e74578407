"""The index by which `search.js` ranks pages. Sphinx's own index knows only whether a page has a word.

A term's weight is that of BM25F: it is high if the term is rare in the book, and frequent or prominent in the page. Readers often
don't know our word for their problem, so `search_words.toml` gives each page theirs, like the "see" entries of a printed index.
"""

from __future__ import annotations

import json
import math
import re
import tomllib
from collections import defaultdict
from functools import cache
from itertools import pairwise
from pathlib import Path
from statistics import mean

from sphinx.search.en import SearchEnglish

INDEX = "searchweights.js"
READERS_WORDS = Path(__file__).with_name("search_words.toml")
TITLE_MENTIONS = 10  # a term in the title, or among the readers' words, counts as this many mentions in the text
HEADING_MENTIONS = 4
SATURATION = 4  # BM25's k1: this many mentions earn half of a term's highest weight
LENGTH_PENALTY = 0.75  # BM25's b
LINK_TARGET = re.compile(r"\]\(.*?\)")
HEADING = re.compile(r"^##+ (.*)", re.MULTILINE)


class EnglishQuestions(SearchEnglish):
    """English, without the words that turn a subject into a question. Sphinx drops them from the query too."""

    lang = "en-questions"
    # Sphinx 9's own list has words that matter here, such as "once" and "down".
    stopwords = {
        *("how", "what", "when", "where", "which", "who", "why"),
        *("am", "are", "be", "can", "could", "did", "do", "does", "has", "have", "is", "must", "should", "was", "will", "would"),
        *("a", "an", "i", "it", "me", "my", "our", "such", "that", "the", "their", "these", "they", "this", "we", "you", "your"),
        *("and", "as", "at", "but", "by", "for", "from", "if", "in", "into", "no", "not", "of", "on", "or", "so", "to", "with"),
        *("then", "there", "s", "t"),  # the last two are the ends of "what's" and "can't"
    }


stem = cache(EnglishQuestions({}).stem)


def stems(text: str) -> list[str]:
    words = re.findall(r"\w+", text.lower())
    return [stem(word) for word in words if word not in EnglishQuestions.stopwords and not word.isdigit()]


def terms(phrases: list[str]) -> set[str]:
    """Return the stems, and each pair of neighbours: "network partition" means more than its two words."""
    singles = {single for phrase in phrases for single in stems(phrase)}
    pairs = {" ".join(pair) for phrase in phrases for pair in pairwise(stems(phrase))}
    return singles | pairs


def count_mentions(markdown_by_page: dict[str, str]) -> dict[str, dict[int, float]]:
    """Return how often each term is mentioned, by the page's position. A mention in a long page counts for less."""
    readers_words = tomllib.loads(READERS_WORDS.read_text("utf8"))
    stems_by_page = {name: stems(LINK_TARGET.sub(" ", markdown)) for name, markdown in markdown_by_page.items()}
    mean_length = mean(map(len, stems_by_page.values()))
    mentions: dict[str, dict[int, float]] = defaultdict(lambda: defaultdict(float))
    for position, (name, markdown) in enumerate(markdown_by_page.items()):
        dilution = 1 - LENGTH_PENALTY + LENGTH_PENALTY * len(stems_by_page[name]) / mean_length
        for term in stems_by_page[name]:
            mentions[term][position] += 1 / dilution
        for term in terms(HEADING.findall(markdown)):
            mentions[term][position] += HEADING_MENTIONS
        title = markdown.partition("\n")[0]
        phrases = readers_words.get(name.removeprefix("book/chapters/"), "").split(",")
        for term in terms([title, *phrases]):
            mentions[term][position] += TITLE_MENTIONS
    return mentions


def index(markdown_by_page: dict[str, str]) -> str:
    """Return the script that lists the pages, and each term's weight in them. Weights are whole numbers, to keep it small."""
    mentions = count_mentions(markdown_by_page)
    weights = {}
    for term, counts in sorted(mentions.items()):
        # Few headings have the pair "running workflow", yet it says as little as its words do.
        rarity = mean(math.log(1 + len(markdown_by_page) / len(mentions[word])) for word in term.split())
        weights[term] = {position: math.ceil(20 * rarity * count / (count + SATURATION)) for position, count in counts.items()}
    data = json.dumps({"pages": list(markdown_by_page), "weights": weights}, separators=(",", ":"))
    return f"const SEARCH_WEIGHTS = {data};\n"
