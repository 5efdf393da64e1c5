"""The values that are tried in a field."""
import functools

from openapi import Type
from paths import Json
from suites import HERE, read_yaml

BAD_TEXT = "Bad Name!"
# Each is valid in some of Kubernetes' formats, and not in others.
FORMATS = ["a.b", "A_b", "1a", "example.com/a", "x" * 64, "x" * 254, "../a", "/a"]
VALID: dict[str, Json] = {
    "string": "a",
    "integer": 1,
    "number": 1,
    "boolean": True,
    "bytes": "YQ==",
    "object": {},
    "Quantity": "1",
    "IntOrString": 1,
    "Time": "2020-01-01T00:00:00Z",
    "MicroTime": "2020-01-01T00:00:00.000000Z",
}
# The first is the one most likely to be refused.
OTHERS: dict[str, list[Json]] = {
    "string": [BAD_TEXT, ""],
    "integer": [-1, 0, 70000, 2147483647],
    "number": [-1, 0.5],
    "boolean": [False, True],
    "bytes": [""],
    "Quantity": ["-1", "0", "1500m", "0.0001"],
    "IntOrString": [-1, 0, 70000, "a", "1", "0%", "50%", "150%", BAD_TEXT],
}


@functools.cache
def samples() -> Json:
    return read_yaml(HERE / "samples.yaml")[0]


def sample(of: Type, owner: str, name: str) -> Json:
    """A value that is probably valid in the field `name` of the type `owner`."""
    for key in (f"{owner}.{name}", of.name):
        if key in samples():
            return samples()[key]
    if of.enum:
        return next(value for value in of.enum if value)
    if of.shape == "struct":
        return {field: sample(of.fields[field], of.name, field) for field in of.required}
    if of.shape == "array":
        return [sample(of.element, "", name)]
    if of.shape == "map":
        return {"cpu" if of.element.shape == "Quantity" else "a": sample(of.element, "", "")}
    by_name = samples().get(name)
    if type(by_name) is type(VALID[of.shape]) and of.shape in ("string", "integer"):
        return by_name
    return VALID[of.shape]


def others(of: Type, valid: Json) -> list[Json]:
    if of.shape == "struct":
        return [{}]
    if of.shape == "array":
        return [valid[:1] * 2, []]
    if of.shape != "map":
        return [*OTHERS.get(of.shape, []), *of.enum]
    key, value = next(iter(valid.items()), ("a", sample(of.element, "", "")))
    keys = [BAD_TEXT, "example.com/a", "a"]
    if of.element.shape == "Quantity":
        keys += ["memory", "storage", "ephemeral-storage", "hugepages-2Mi"]
    return [*({other: value} for other in keys), *({key: other} for other in others(of.element, value)), {}]
