"""Converts built-in and custom objects to and from the API's `Object`."""

from __future__ import annotations

import json
from collections.abc import Callable
from operator import attrgetter
from typing import Any, TypeVar, cast

from google.protobuf.message import Message

from .custom import CustomObject
from .descriptors import POOL
from .json import api_version, resource_of
from .meta.v1 import ObjectMeta, OwnerReference
from .proto.forestay.api.v1.object_pb2 import Object

AnyObject = Message | CustomObject
K = TypeVar("K", bound=AnyObject)

# The field of `Object` for each kind.
_FIELDS = {
    field.message_type.full_name: field.name
    for field in Object.DESCRIPTOR.oneofs_by_name["object"].fields
    if field.message_type is not None
}


def metadata(object: AnyObject) -> ObjectMeta:
    return cast(ObjectMeta, getattr(object, "metadata"))  # noqa: B009 - not every Message has it


def owner_reference(owner: AnyObject) -> OwnerReference:
    """Names a stored object as the controller of another, which is then deleted with it."""
    resource, meta = resource_of(owner), metadata(owner)
    return OwnerReference(api_version=api_version(resource), kind=resource.kind, name=meta.name, uid=meta.uid, controller=True)


def wrap(object: AnyObject) -> Object:
    if isinstance(object, CustomObject):
        custom = {"metadata": object.metadata, "json": json.dumps(object.content).encode()}
        return Object(api_version=api_version(object.resource), kind=object.resource.kind, custom=custom)
    wrapped = Object()
    field = getattr(wrapped, _FIELDS[object.DESCRIPTOR.full_name])
    field.SetInParent()
    # Through bytes, because the class may be one that the user generated.
    field.MergeFromString(object.SerializeToString())
    return wrapped


def reader(kind: type[K]) -> Callable[[Object], K]:
    build: Any = kind
    if issubclass(kind, CustomObject):

        def read_custom(object: Object) -> K:
            if not object.HasField("custom"):
                raise TypeError(f"{object.kind} is a built-in kind: use its class instead of {kind.__name__}")
            return cast(K, build(object.custom.metadata, **json.loads(object.custom.json or b"{}")))

        return read_custom
    read = attrgetter(_FIELDS[build.DESCRIPTOR.full_name])
    return read if build.DESCRIPTOR.file.pool is POOL else lambda object: build.FromString(read(object).SerializeToString())
