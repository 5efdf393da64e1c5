"""`CustomObject`: the base class of custom kinds."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import Any, ClassVar, cast

from .meta.v1 import ObjectMeta
from .proto.k8s.options_pb2 import Resource


class CustomObject:
    """A subclass declares a kind: `class Website(CustomObject, api_version="example.com/v1", plural="websites")`.

    `metadata` is typed. `content` has all other top-level fields, as JSON values with their JSON names.
    """

    resource: ClassVar[Resource] = Resource()

    def __init_subclass__(cls, api_version: str, plural: str, kind: str = "", namespaced: bool = True) -> None:
        """`kind` defaults to the name of the class."""
        group, _, version = api_version.partition("/")
        if not group or not version:
            raise ValueError(f"api_version {api_version!r} must have the form GROUP/VERSION")
        cls.resource = Resource(group=group, version=version, kind=kind or cls.__name__, plural=plural, namespaced=namespaced)

    def __init__(self, /, metadata: ObjectMeta | Mapping[str, Any] | None = None, **content: Any) -> None:
        self.metadata = copy.deepcopy(metadata) if isinstance(metadata, ObjectMeta) else ObjectMeta(**(metadata or {}))
        self.content = content

    @property
    def spec(self) -> dict[str, Any]:
        """Added to `content` if it is missing, so that it can be edited in place."""
        return cast(dict[str, Any], self.content.setdefault("spec", {}))

    @spec.setter
    def spec(self, value: dict[str, Any]) -> None:
        self.content["spec"] = value

    @property
    def status(self) -> dict[str, Any]:
        """Added to `content` if it is missing, so that it can be edited in place."""
        return cast(dict[str, Any], self.content.setdefault("status", {}))

    @status.setter
    def status(self, value: dict[str, Any]) -> None:
        self.content["status"] = value

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and vars(self) == vars(other)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.metadata.name!r}, {self.content!r})"
