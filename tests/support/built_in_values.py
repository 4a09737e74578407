"""A strategy for nested built-in values, each of which comes back without a type hint with the same ``repr``."""

from datetime import UTC, timedelta, timezone
from zoneinfo import ZoneInfo

from hypothesis import strategies as st

ZONES = st.sampled_from([None, UTC, timezone(timedelta(hours=-3)), ZoneInfo("Europe/Zurich")])
TEXTS = st.text('"\\u0031\t [],:$-a', max_size=8) | st.dates().map(str)
"""They resemble marks and marked values."""
MOMENTS = st.datetimes(timezones=ZONES, allow_imaginary=False).map(lambda moment: moment.replace(fold=0)) | st.times(
    timezones=ZONES
).map(lambda moment: moment.replace(fold=0))
NUMBERS = st.integers(-(2**70), 2**70) | st.floats(allow_nan=False)
HASHABLES = st.dates() | MOMENTS | st.timedeltas() | st.binary(max_size=5) | st.decimals(allow_nan=False) | NUMBERS
KEYS = [
    TEXTS,
    st.integers(),
    st.floats(allow_nan=False),
    st.dates(),
    MOMENTS,
    st.decimals(allow_nan=False),
    st.dates() | st.integers(),
]
VALUES = st.recursive(
    HASHABLES | TEXTS | st.none() | st.booleans(),
    lambda parts: st.one_of(
        st.lists(parts, max_size=3),
        st.lists(parts, max_size=3).map(tuple),
        *(st.dictionaries(keys, parts, max_size=3) for keys in KEYS),
    ),
    max_leaves=12,
)
