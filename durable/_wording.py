"""Phrases that the log, the command line and the web UI share."""


def counted(count: int, noun: str) -> str:
    """Return a count with its noun.

    >>> counted(1, "voter"), counted(1_200, "execution")
    ('1 voter', '1,200 executions')
    """
    plural_suffix = "" if count == 1 else "s"
    return f"{count:,} {noun}{plural_suffix}"
