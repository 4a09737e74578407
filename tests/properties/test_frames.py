"""Drawn times, columns and indexes come back as they were."""

import datetime as dt
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from durable.journal.codec import ANY, value_type

pd = pytest.importorskip("pandas")
pl = pytest.importorskip("polars")

ROW_COUNT = 3
OFFSETS = st.integers(-23 * 60, 23 * 60).map(lambda minutes: dt.timezone(dt.timedelta(minutes=minutes)))
ZONES = OFFSETS | st.sampled_from(["America/St_Johns", "Europe/Zurich"]).map(ZoneInfo)
MOMENTS = st.datetimes(dt.datetime(1950, 1, 1), dt.datetime(2037, 1, 1))
WORDS = st.text("abé", max_size=3)


def rows(items):
    return st.lists(items | st.none(), min_size=ROW_COUNT, max_size=ROW_COUNT)


@st.composite
def categories(draw):
    labels = draw(st.lists(WORDS, min_size=1, unique=True) | st.lists(st.integers(-9, 9), min_size=1, unique=True))
    return pd.Categorical(draw(rows(st.sampled_from(labels))), labels, ordered=draw(st.booleans()))


@st.composite
def times(draw):
    unit = draw(st.sampled_from(["s", "ms", "us", "ns"]))
    return pd.DatetimeIndex(draw(rows(MOMENTS)), tz="UTC").tz_convert(draw(ZONES)).as_unit(unit).array


@st.composite
def intervals(draw):
    breaks = draw(st.lists(st.integers(-99, 99), min_size=ROW_COUNT + 1, max_size=ROW_COUNT + 1))
    return pd.arrays.IntervalArray.from_breaks(sorted(breaks), draw(st.sampled_from(["left", "right", "both", "neither"])))


COLUMNS = st.one_of(
    categories(),
    times(),
    intervals(),
    st.builds(pd.array, rows(st.integers(-128, 127)), st.sampled_from(["Int8", "Int64", "Float32", "float64"])),
    st.builds(pd.array, rows(st.timedeltas(dt.timedelta(-999), dt.timedelta(999))), st.just("timedelta64[us]")),
    st.builds(pd.array, rows(WORDS), st.just("string")),
)


@settings(max_examples=60)
@given(COLUMNS, COLUMNS, COLUMNS)
def test_pandas_frame_comes_back_with_its_dtypes(index, first_column, second_column):
    frame = pd.DataFrame({"first": first_column, "second": second_column}, pd.Index(index))
    pd.testing.assert_frame_equal(ANY.decode(ANY.encode(frame)), frame, check_exact=True)


@settings(max_examples=30)
@given(st.lists(WORDS, min_size=1, unique=True), st.data())
def test_polars_enum_keeps_the_order_of_its_labels(labels, data):
    series = pl.Series("size", data.draw(rows(st.sampled_from(labels))), pl.Enum(labels))
    assert ANY.decode(ANY.encode(series)).equals(series, check_dtypes=True)


@given(MOMENTS, ZONES)
def test_time_keeps_its_offset(moment, zone):
    moment = moment.replace(tzinfo=dt.UTC).astimezone(zone)
    declared_type = value_type(dt.datetime)
    assert declared_type.decode(declared_type.encode(moment)).isoformat() == moment.isoformat()
