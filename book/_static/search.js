/* Ranks the results of a search. Only the page of results loads this, after Sphinx's scripts and the weights of press/search.py. */
/* global SEARCH_WEIGHTS */
{
  const MAX_PAGES = 20;    // each result fetches its page, for the excerpt
  const BEST_SCORE = 12;   // Sphinx gives an exact name or heading 15 or more
  const weightsByTerm = new Map(Object.entries(SEARCH_WEIGHTS.weights));

  // A word that no page has may be a part of one, as "telemetry" is.
  const completions = stem => {
    if (weightsByTerm.has(stem) || stem.length < 4) return [stem];
    return [...weightsByTerm.keys()].filter(term => term.includes(stem) && !term.includes(" "));
  };

  // Sphinx wants every word of a query in a page, but a reader seldom guesses all of ours. Here, each word adds its weight.
  Search.performTermsSearch = ([...stems]) => {
    const pairs = stems.slice(1).map((stem, at) => `${stems[at]} ${stem}`);
    const scores = new Map();
    for (const term of [...stems.flatMap(completions), ...pairs]) {
      for (const [position, weight] of Object.entries(weightsByTerm.get(term) ?? {})) {
        const page = SEARCH_WEIGHTS.pages[position];
        scores.set(page, (scores.get(page) ?? 0) + weight);
      }
    }
    const highestScore = Math.max(...scores.values());
    const bestPages = [...scores.keys()].sort((a, b) => scores.get(b) - scores.get(a)).slice(0, MAX_PAGES);
    const { docnames, titles, filenames } = Search._index;
    return bestPages.map(page => {
      const at = docnames.indexOf(page);
      return [page, titles[at], "", null, BEST_SCORE * scores.get(page) / highestScore, filenames[at], "text"];
    });
  };

  // A page whose title has all the words of the query teaches that subject. It goes before the glossary and the reference.
  const words = text => text.toLowerCase().match(/[\p{L}\p{N}_.]+/gu) ?? [];
  const asked = words(new URLSearchParams(location.search).get("q") ?? "");
  Scorer.score = ([, title, anchor, , score]) => {
    const isNamed = !anchor && asked.every(word => words(title).some(each => each.startsWith(word)));
    const isFullName = title.toLowerCase() === asked.join(" ") && title.includes(".");   // as in "durable.open"
    const isOtherTerm = anchor.startsWith("#term-") && score < 100;   // a longer term that contains the query
    if (isNamed || isFullName) return score + 100;
    return isOtherTerm ? score / 10 : score;
  };
}
