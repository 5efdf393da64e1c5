"""Masks what chance decides in Kubernetes' answers. In a comparison, a mask stands for any value of its form."""
import functools
import re
import time

import paths
from paths import Json

RANDOM = "[bcdfghjklmnpqrstvwxz2456789]{5}"
SECONDS = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d"
FORMS = {
    "uid": "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    "time": f"{SECONDS}Z",
    "microtime": rf"{SECONDS}\.\d{{6}}Z",
    "ipv4": r"10\.96\.\d+\.\d+",
    "ipv6": "fd00:10:96::[0-9a-f:]*",
    "pointer": "0x[0-9a-f]{8,}",
    "random": "[a-z0-9]{5}",
    "number": r"\d+",
    "age": r"(?:\d+[smh])+",
    "text": ".+",
}
MASK = re.compile(f"<<({'|'.join(FORMS)})>>")
# These are masked in any string, unless a request has given the value.
ANYWHERE = re.compile("|".join(f"(?P<{name}>{FORMS[name]})" for name in ("uid", "time", "microtime", "ipv4", "ipv6", "pointer")))
GENERATE_NAME = re.compile(r'"generateName":"([^"\\]+)"')
GENERATED_PREFIX_LENGTH_MAX = 58


class Masker:
    def __init__(self, given: Json) -> None:
        self.given = paths.compact(given)

    def remember(self, given: Json) -> None:
        """Later answers may repeat what this request has stored."""
        self.given += paths.compact(given)

    def mask(self, answer: Json, request: Json) -> Json:
        given = self.given + paths.compact(request)
        prefixes = {prefix[:GENERATED_PREFIX_LENGTH_MAX] for prefix in GENERATE_NAME.findall(given)} | {"kube-api-access-"}
        generated = re.compile(rf"\b({'|'.join(map(re.escape, sorted(prefixes)))}){RANDOM}\b")

        def in_text(text: str) -> str:
            text = ANYWHERE.sub(lambda found: found[0] if is_given(found[0], given) else f"<<{found.lastgroup}>>", text)
            text = generated.sub(lambda found: found[0] if found[0] in given else f"{found[1]}<<random>>", text)
            if " " in text and re.search("[rR]esource ?[vV]ersion", text):
                text = re.sub(r"\b\d+\b", "<<number>>", text)
            return text

        def walk(node: Json, key: str) -> Json:
            if isinstance(node, dict):
                return {name: walk(inner, name) for name, inner in node.items()}
            if isinstance(node, list):
                return [walk(element, key) for element in node]
            if key in ("nodePort", "healthCheckNodePort") and isinstance(node, int) and node:
                return node if is_given(str(node), given) else "<<number>>"
            if not isinstance(node, str) or len(node) < 1:
                return node
            if key.endswith("esourceVersion") and node.isdigit():
                return "<<number>>"
            if key in ("token", "continue") and len(node) > 20 and node not in given:
                return "<<text>>"
            if key == "cells":
                node = re.sub(r"(?<=:)3\d{4}(?=/)", "<<number>>", re.sub(r"\b(\d+m)?\d+s\b", "<<age>>", node))
            return in_text(node) if len(node) > 5 else node

        return walk(answer, "")


def is_given(value: str, given: str) -> bool:
    if re.match(SECONDS, value):
        # By its date: the server may have changed its zone or precision. A request may repeat a time of the present.
        return value[:10] in given and value[:10] != time.strftime("%Y-%m-%d", time.gmtime())
    return re.search(rf"\b{re.escape(value)}(?![\w/])", given) is not None


def matches(expected: Json, actual: Json) -> bool:
    """Of values that are neither lists nor maps."""
    if isinstance(expected, str) and "<<" in expected and isinstance(actual, str | int):
        return pattern(expected).fullmatch(str(actual)) is not None
    return bool(expected == actual) and isinstance(expected, bool) == isinstance(actual, bool)


@functools.cache
def pattern(masked: str) -> re.Pattern[str]:
    parts = MASK.split(masked)
    return re.compile("".join(FORMS[part] if index % 2 else re.escape(part) for index, part in enumerate(parts)), re.DOTALL)
