from bookstitch.cell import Wrong


def check(code):
    for n, right in {7: [7], 12: [2, 2, 3], 90: [2, 3, 3, 5]}.items():
        if (given := code.factors(n)) != right:
            raise Wrong(f"`factors({n})` gives `{given}`, not `{right}`.")
    return "Each prime is divided out as often as it fits."
