from bookstitch.cell import Wrong


def check(code):
    for n, expected in {7: [7], 12: [2, 2, 3], 90: [2, 3, 3, 5]}.items():
        result = code.factors(n)
        if result != expected:
            raise Wrong(f"`factors({n})` gives `{result}`, not `{expected}`.")
    return "Each prime is divided out as often as it fits."
