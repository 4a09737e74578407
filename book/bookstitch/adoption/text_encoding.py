"""A codec for the pages of an adopted course. PowerShell saves text as UTF-16, and old editors on Windows as Windows-1252."""

from __future__ import annotations

import codecs
from typing import Any

NAME = "bookstitch_text"


def decode(content: bytes) -> str:
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return content.decode("utf-16", "replace")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        return content.decode("cp1252", "replace")


def decode_all(content: Any, errors: str = "strict") -> tuple[str, int]:
    return decode(bytes(content)), len(content)


class Decoder(codecs.BufferedIncrementalDecoder):
    """Waits for the end of a file, since any byte may show that it is not UTF-8."""

    def _buffer_decode(self, input: Any, errors: str, final: bool) -> tuple[str, int]:
        return decode_all(input) if final else ("", 0)


CODEC = codecs.CodecInfo(codecs.lookup("utf-8").encode, decode_all, incrementaldecoder=Decoder, name=NAME)
codecs.register({NAME: CODEC}.get)
