"""Reads and changes JSON values by path. Nothing here changes its arguments."""
import json
import re
from collections.abc import Sequence
from typing import Any

Json = Any
Path = tuple[str | int, ...]
# A path and its new value, or a path alone to remove what is there.
Edit = Sequence[Any]


def parse(path: str | Sequence[str | int]) -> Path:
    return tuple(path.split(".")) if isinstance(path, str) else tuple(path)


def show(path: Path) -> str:
    return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in path).removeprefix(".")


def without_indexes(text: str) -> str:
    return re.sub(r"\[[^\]]*\]", "[]", text)


def compact(value: Json, length_max: int = 0) -> str:
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return text if not length_max or len(text) <= length_max else f"{text[:length_max]}...({len(text)})"


def keys_of(node: Json, key: str | int) -> list[Any]:
    """The keys or indexes of `node` that one step of a path selects."""
    if isinstance(node, dict):
        return list(node) if key == "*" else [key] if key in node else []
    if not isinstance(node, list):
        return []
    if key == "*":
        return list(range(len(node)))
    if isinstance(key, int) or key.isdigit():
        return [int(key)] if int(key) < len(node) else []
    name, _, value = key.partition("=")
    return [index for index, element in enumerate(node) if str(get(element, parse(name))) == value][:1]


def get(node: Json, path: Path) -> Json:
    """None where there is nothing. Below a `*`, a list or map of what each element has."""
    if not path:
        return node
    keys = keys_of(node, path[0])
    if path[0] == "*" and isinstance(node, dict):
        return {key: get(node[key], path[1:]) for key in keys}
    if path[0] == "*" and isinstance(node, list):
        return [get(element, path[1:]) for element in node]
    return get(node[keys[0]], path[1:]) if keys else None


def put(node: Json, path: Path, value: Json) -> Json:
    """Creates the maps and lists that are missing on the way."""
    if not path:
        return value
    key = path[0]
    if isinstance(key, int):
        elements = node if isinstance(node, list) else []
        return [*elements[:key], put(get(elements, (key,)), path[1:], value), *elements[key + 1 :]]
    fields = node if isinstance(node, dict) else {}
    return {**fields, key: put(fields.get(key), path[1:], value)}


def remove(node: Json, path: Path) -> Json:
    keys = keys_of(node, path[0])
    if not keys:
        return node
    result = node.copy()
    for key in reversed(keys):
        if len(path) == 1:
            del result[key]
        else:
            result[key] = remove(node[key], path[1:])
    return result


def sort(node: Json, path: Path) -> Json:
    if not path:
        return sorted(node, key=sort_key) if isinstance(node, list) else node
    keys = keys_of(node, path[0])
    result = node.copy() if keys else node
    for key in keys:
        result[key] = sort(node[key], path[1:])
    return result


def sort_key(element: Json) -> tuple[str, str]:
    """By name first, which neither chance nor a small difference changes."""
    name = get(element, ("metadata", "name")) or get(element, ("name",)) or get(element, ("manager",)) or get(element, ("type",))
    return str(name or ""), json.dumps(element, sort_keys=True)


def edit(node: Json, edits: Sequence[Edit]) -> Json:
    for path, *value in edits:
        node = put(node, tuple(path), value[0]) if value else remove(node, tuple(path))
    return node


def merge(node: Json, patch: Json) -> Json:
    """RFC 7386."""
    if not isinstance(patch, dict):
        return patch
    result = dict(node) if isinstance(node, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merge(result.get(key), value)
    return result
