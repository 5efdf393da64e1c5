"""Walks over the fields of an object, and tries values in each. The server's answers guide the walk."""
import collections
import itertools
import random
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import paths
import probes
from openapi import Type
from paths import Edit, Json, Path

REPAIRS_MAX = 14
PAIRS_MAX = 150
# Below a pod template that is not explored in depth: `spec` and its fields.
TEMPLATE_DEPTH = 2
# Each has a type of its own, and the fields of a container.
CONTAINERS = {"EphemeralContainer": "Container"}


@dataclass(frozen=True)
class Outcome:
    # The blamed fields with their types, or the code if there are none. Empty if the object was accepted.
    causes: frozenset[str]
    message: str


@dataclass(frozen=True)
class Place:
    """A field, and the edits that make the object around it valid."""

    path: Path
    type: Type
    owner: Type
    edits: tuple[Edit, ...] = ()
    # What the object is refused for even so.
    causes: frozenset[str] = frozenset()
    # Few values are tried: the type has been explored elsewhere.
    is_brief: bool = False
    depth_left: int = 12

    @property
    def name(self) -> str:
        return next(key for key in reversed(self.path) if isinstance(key, str))


# Sends the object with the edits; the last of them, or the last two of a pair, name the case.
Attempt = Callable[[list[Edit], int], Outcome]


class Explorer:
    def __init__(self, seed: Json, base: Json, attempt: Attempt, explored: set[str], is_update: bool) -> None:
        self.seed, self.base, self.attempt, self.is_update = seed, base, attempt, is_update
        # The names of types, shared by the seeds of a suite.
        self.explored = explored
        self.accepted: list[list[Edit]] = []

    def explore(self, place: Place) -> None:
        shown = paths.without_indexes(paths.show(place.path)).replace("[]", "")
        if re.search(self.seed.get("skip", "^$"), shown):
            return
        document = paths.edit(self.base, place.edits)
        present = paths.get(document, place.path)
        if not re.search(self.seed.get("only", ""), shown):
            if present is not None:
                self.descend(place)
            return
        valid = probes.sample(place.type, "" if isinstance(place.path[-1], int) else place.owner.name, place.name)
        is_composite = place.type.shape in ("struct", "array")
        if present and (is_composite or not self.is_update):
            # What is stored may have been allocated, and another server has another value.
            valid, inside = valid if self.is_update else present, place
        else:
            inside = self.settle(place, valid, document)
            if present is not None:
                inside = place
        if present is not None and not isinstance(place.path[-1], int):
            self.try_value(place, None)
        given = self.seed.get("values", {})
        more = [value for end in given if f".{shown}".endswith(f".{end}") for value in given[end]]
        self.try_values(inside, valid, more)
        # On an update, what cannot be added cannot be changed either.
        if is_composite and not (self.is_update and inside.causes - place.causes):
            self.descend(inside)

    def try_values(self, place: Place, valid: Json, more: list[Json]) -> None:
        others = [value for value in probes.others(place.type, valid) if value != valid]
        if place.is_brief:
            others = [*others[:1], *(place.type.enum if self.is_update else [])]
        for value in others:
            outcome = self.try_value(place, value)
            if value != probes.BAD_TEXT or place.is_brief or place.type.shape != "string" or place.type.enum:
                continue
            if supported := re.search(r'supported values: ((?:"[^"]*"(?:, )?)+)', outcome.message):
                more = [*more, *re.findall('"([^"]*)"', supported[1])[:12]]
            else:
                more = [*more, *(probes.FORMATS if outcome.causes - place.causes else ["x" * 1100])]
        for value in more:
            self.try_value(place, value)

    def try_value(self, place: Place, value: Json) -> Outcome:
        edits = [*(edit for edit in place.edits if edit[0] != place.path), (place.path, value)]
        outcome = self.attempt(edits, 1)
        is_plain = value not in (None, "", [], {}, probes.BAD_TEXT) and "xxxx" not in str(value)
        if not outcome.causes and is_plain and (not place.is_brief or len(place.path) < 5):
            self.accepted.append(edits)
        return outcome

    def settle(self, place: Place, value: Json, document: Json) -> Place:
        """Sets the field, with the changes of its neighbours that make the object valid."""
        first = self.try_value(place, value)
        if not first.causes <= place.causes and not self.is_update:
            for repair in itertools.islice(self.repairs(place, value, document, first), REPAIRS_MAX):
                if self.attempt([*place.edits, *repair], 1).causes <= place.causes:
                    self.accepted.append([*place.edits, *repair])
                    return replace(place, edits=(*place.edits, *repair))
        return replace(place, edits=(*place.edits, (place.path, value)), causes=first.causes)

    def repairs(self, place: Place, value: Json, document: Json, refusal: Outcome) -> Iterator[list[Edit]]:
        parent, edit = place.path[:-1], (place.path, value)
        if supported := re.search(r'supported values: (?:"", )?"([^"]+)"', refusal.message):
            if isinstance(value, str):
                yield [(place.path, supported[1])]
        if isinstance(place.path[-1], str):
            siblings = {name: of for name, of in place.owner.fields.items() if name != place.name and name != "metadata"}
            present = [name for name in siblings if paths.get(document, (*parent, name)) is not None]
            optional = [name for name in present if name not in place.owner.required and name not in ("name", "type")]
            members: list[Edit] = [((*parent, name),) for name in optional if siblings[name].shape == "struct"]
            # The member of a union takes the place of another, and a discriminator may have to name it.
            if "type" in siblings:
                for mode in sorted({place.name[0].upper() + place.name[1:], *siblings["type"].enum}, key=str.lower):
                    if mode.lower()[:5] == place.name.lower()[:5]:
                        yield [*members, ((*parent, "type"), mode), edit]
            for name in sorted(optional, key=lambda name: siblings[name].shape != "struct")[:4]:
                yield [((*parent, name),), edit]
            for name, of in siblings.items():
                is_blamed = re.search(rf"\b{name}\b", refusal.message, re.IGNORECASE)
                if is_blamed or name == "operator":
                    for other in of.enum or ([] if name in present else [probes.sample(of, place.owner.name, name)]):
                        yield [((*parent, name), other), edit]
        inner = place.type.element if place.type.shape == "array" else place.type
        if isinstance(one := value[0] if isinstance(value, list) and value else value, dict):
            for name, of in inner.fields.items():
                if name not in one:
                    filled = {**one, name: probes.sample(of, inner.name, name)}
                    yield [(place.path, [filled] if isinstance(value, list) else filled)]

    def descend(self, place: Place) -> None:
        of = place.type
        if of.shape == "array" and of.element.shape == "struct":
            element = replace(place, path=(*place.path, 0), type=of.element)
            if not place.is_brief and place.depth_left > 0:
                self.try_value(element, {})
            self.descend(element)
        elif of.shape == "array" and place.depth_left > 0:
            self.explore(replace(place, path=(*place.path, 0), type=of.element))
        elif of.shape == "struct" and place.depth_left > 0:
            name = CONTAINERS.get(of.name, of.name)
            is_brief, depth_left = place.is_brief or name in self.explored, place.depth_left - 1
            if of.name in ("PodTemplateSpec", "JobTemplateSpec") and "only" not in self.seed:
                is_brief = True
                if of.name == "PodTemplateSpec" and (self.is_update or not self.seed.get("deep")):
                    depth_left = TEMPLATE_DEPTH - 1
            if of.name == "JSONSchemaProps" and name in self.explored:
                return
            if not is_brief or of.name == "JSONSchemaProps":
                self.explored.add(name)
            for field, inner in of.fields.items():
                if of.name != "ObjectMeta" or field in ("name", "namespace", "labels", "annotations", "finalizers"):
                    self.explore(Place((*place.path, field), inner, of, place.edits, place.causes, is_brief, depth_left))

    def try_pairs(self) -> None:
        """Values that are valid alone: of neighbouring fields, and of any two."""
        chance = random.Random(0)
        by_parent = collections.defaultdict(list)
        for edits in self.accepted:
            by_parent[edits[-1][0][:-1]].append(edits)
        neighbours = [pair for group in by_parent.values() for pair in itertools.combinations(group, 2)]
        count = min(len(self.accepted), PAIRS_MAX + len(self.accepted) // 4)
        pairs = chance.sample(neighbours, min(len(neighbours), count))
        pairs += [(chance.choice(self.accepted), chance.choice(self.accepted)) for _ in range(count // 3)]
        for first, second in pairs:
            one, other = first[-1][0], second[-1][0]
            if one[: len(other)] != other[: len(one)]:
                self.attempt([*first[:-1], *(edit for edit in second[:-1] if edit not in first), first[-1], second[-1]], 2)
