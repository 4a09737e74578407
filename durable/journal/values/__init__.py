"""Values as JSON. `durable.journal.codec` is the way in.

In reading order: `bounds` (how deep and how large), `json_forms` (the JSON of values that msgspec does not know),
`type_introspection` (what declared types say about their values), `datetimes` (times with their zone), `pydantic_values` and
`pydantic_plans` (pydantic), `first_encoding` (for executions that began with the first release), and `value_diffs` (what a side
effect changed inside a value).
"""
