"""An oversized value of any shape is refused before the memory is spent, and a value that fits never is."""

import io
import tracemalloc
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pydantic
import pytest

import durable
from durable.journal.codec import ANY, encode_value, value_type

np = pytest.importorskip("numpy")
pd = pytest.importorskip("pandas")
pl = pytest.importorskip("polars")

LIMIT = 50_000
PAGE = "x" * 10_000
ROW = [0.123456789] * 1_000


@dataclass
class Table:
    rows: list[list[float]]


class Sparse(msgspec.Struct, omit_defaults=True):
    text: str = "a long default, which is not written"


class Document(pydantic.BaseModel, extra="allow"):
    pages: deque[str] = deque()
    attachment: Any = None


class Report(pydantic.BaseModel):
    pages: list[str]
    padding: Annotated[str, pydantic.PlainSerializer(len), pydantic.BeforeValidator(lambda length: " " * length)]


class Gap(pydantic.BaseModel):
    spaces: Annotated[str, pydantic.BeforeValidator(lambda length: " " * length)]

    @pydantic.model_serializer
    def shorten(self) -> dict[str, int]:
        return {"spaces": len(self.spaces)}


class Archive(pydantic.BaseModel):
    reports: list[Report]
    latest: Report | None = None


class Upload:
    def __init__(self, content: bytes) -> None:
        self.stream = io.BytesIO(content)


durable.register_type(Upload, "sizes.upload", write=lambda upload: upload.stream.getvalue(), read=Upload)

SHAPES = {
    "text": lambda count: PAGE * count,
    "bytearray": lambda count: bytearray(10_000 * count),
    "shared text": lambda count: [PAGE] * count,
    "keys": lambda count: [{PAGE: 1}] * count,
    "range": lambda count: range(1_000 * count),
    "raw": lambda count: [msgspec.Raw(f'"{PAGE}"')] * count,
    "dataclass": lambda count: Table([ROW] * count),
    "structs": lambda count: [Sparse(PAGE), Sparse(), Sparse()] * count,
    "model": lambda count: Document(pages=[PAGE] * count),
    "any in a model": lambda count: Document(attachment=[ROW] * count),
    "extra field": lambda count: Document(more=[PAGE] * count),
    "root model": lambda count: pydantic.RootModel[list[Path]]([Path(PAGE)] * count),
    "model with a serializer": lambda count: Report(pages=[PAGE] * count, padding=100_000),
    "such models in a model": lambda count: Archive(reports=[Report(pages=[PAGE], padding=100_000)] * count),
    "arrays in a model": lambda count: Document(attachment=[np.array(ROW)] * count),
    "registered type": lambda count: [Upload(PAGE.encode())] * count,
    "embeddings": lambda count: pd.DataFrame({"embedding": [ROW] * count}),
    "dictionaries in a series": lambda count: pd.Series([{"page": PAGE}] * count),
    "text in a frame": lambda count: pd.DataFrame({"page": [PAGE, None] * count}),
    "text in an index": lambda count: pd.DataFrame(index=[PAGE] * count),
    "text in polars": lambda count: pl.DataFrame({"page": [PAGE, None] * count}),
    "categories in polars": lambda count: pl.Series([PAGE, None] * count, dtype=pl.Categorical),
    "bytes in polars": lambda count: pl.Series([PAGE.encode(), None] * count),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_oversized_value_is_refused_in_little_memory(shape):
    encode_value(SHAPES[shape](1))  # imports take memory too
    value = SHAPES[shape](2_000)
    tracemalloc.start()
    try:
        with pytest.raises(durable.ValueTooLarge):
            value_type(str).encode_checked(value, "input", LIMIT, 2)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 20 * LIMIT


@pytest.mark.parametrize("count", [0, 3])
@pytest.mark.parametrize("shape", SHAPES)
def test_value_at_the_limit_is_accepted(shape, count):
    value = [SHAPES[shape](count), set()]  # with a set, even a small value is measured
    data = encode_value(value)
    assert encode_value(value, bytes_max=len(data)) == data


def test_model_that_writes_less_than_it_holds_is_accepted():
    assert encode_value(Gap(spaces=100_000), bytes_max=LIMIT) == b'{"spaces":100000}'


def test_hook_that_consumes_its_value_runs_once():
    class Download(Upload):
        pass

    durable.register_type(Download, "sizes.download", write=lambda download: download.stream.read(), read=Download)
    assert ANY.decode(encode_value(Download(b"content"))).stream.read() == b"content"
