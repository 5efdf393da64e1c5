"""Typed objects as Kubernetes' JSON, by the options of their protobuf messages."""

from __future__ import annotations

import base64
import copy
import json
from datetime import datetime, timedelta, timezone
from functools import cache
from typing import Any, cast

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from .custom import CustomObject
from .proto.k8s import options_pb2 as options

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def resource_of(kind: type[Message | CustomObject] | Message | CustomObject) -> options.Resource:
    """Group, version and plural of a kind. Other messages have no plural."""
    kind = kind if isinstance(kind, type) else type(kind)
    return kind.resource if issubclass(kind, CustomObject) else _schema(kind).resource


def api_version(resource: options.Resource) -> str:
    return f"{resource.group}/{resource.version}" if resource.group else resource.version


def to_json(message: Message | CustomObject) -> Any:
    """As in YAML and over REST: apiVersion, kind, and the fields that are set."""
    if isinstance(message, CustomObject):
        value = {"metadata": _value(message.metadata), **copy.deepcopy(message.content)}
    else:
        value = _value(message)
    resource = resource_of(message)
    return {"apiVersion": api_version(resource), "kind": resource.kind, **value} if resource.plural else value


def _schema(kind: type[Message] | Message) -> options.MessageSchema:
    return cast(options.MessageSchema, _option(kind.DESCRIPTOR, options.message))


@cache
def _option(descriptor: Any, extension: Any) -> Any:
    """Parses the options again, because they may belong to another descriptor pool than the extension."""
    holder: Any = GetMessageClass(extension.containing_type)
    return holder.FromString(descriptor.GetOptions().SerializeToString()).Extensions[extension]


def _value(message: Any) -> Any:
    form = _schema(message).form
    if form in (options.TIME, options.MICRO_TIME):
        time = _EPOCH + timedelta(seconds=message.seconds, microseconds=message.nanos // 1000)
        return time.strftime("%Y-%m-%dT%H:%M:%SZ" if form == options.TIME else "%Y-%m-%dT%H:%M:%S.%fZ")
    if form == options.DURATION:
        return f"{message.duration}ns"
    if form == options.QUANTITY:
        return message.string or "0"
    if form == options.INT_OR_STRING:
        return message.str_val if message.type else message.int_val
    if form == options.RAW_JSON:
        return json.loads(message.raw or b"null")
    if form == options.ITEMS:
        return list(message.items)
    if form in (options.SCHEMA_OR_ARRAY, options.SCHEMA_OR_BOOL, options.SCHEMA_OR_STRINGS):
        if message.HasField("schema"):
            return _value(message.schema)
        if form == options.SCHEMA_OR_BOOL:
            return message.allows
        return [_value(schema) for schema in message.j_son_schemas] if form == options.SCHEMA_OR_ARRAY else list(message.property)
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        if _option(field, options.field).inlined:
            fields.update(_value(value))
        else:
            fields[field.json_name] = _field(field, value)
    return fields


def _field(field: FieldDescriptor, value: Any) -> Any:
    kind = field.message_type
    if kind is not None and kind.GetOptions().map_entry:
        of = kind.fields_by_name["value"]
        return {key: _single(of, value[key]) for key in value}
    if isinstance(value, (str, bytes, Message)) or not hasattr(value, "__len__"):
        return _single(field, value)
    return [_single(field, element) for element in value]


def _single(field: FieldDescriptor, value: Any) -> Any:
    if field.message_type is not None:
        return _value(value)
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value
