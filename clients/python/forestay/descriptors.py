"""Run-time support for the package's generated code, which `modules.py` connects to this module."""

from __future__ import annotations

import copy
from typing import Any

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message

# The default pool stays free for code that users generate from the same protos.
POOL = DescriptorPool()
POOL.AddSerializedFile(descriptor_pb2.DESCRIPTOR.serialized_pb)

# By message, the fields that have presence here but not on the server.
_IMPLICIT: dict[str, list[str]] = {}


def compare_by_value(kind: Any, implicit: list[str]) -> None:
    """Makes `==` treat zero and unset alike in these fields, so that a message equals what the server stores for it."""
    _IMPLICIT[kind.DESCRIPTOR.full_name] = implicit
    is_identical = kind.__eq__

    def is_equal(left: Message, right: Message) -> Any:
        if type(left) is not type(right):
            return NotImplemented
        return is_identical(left, right) or is_identical(_clear_zeros(copy.deepcopy(left)), _clear_zeros(copy.deepcopy(right)))

    kind.__eq__, kind.__ne__ = is_equal, object.__ne__


def _clear_zeros(message: Message) -> Message:
    for field, value in message.ListFields():
        if isinstance(value, Message):
            _clear_zeros(value)
        elif field.message_type is not None:
            for element in value.values() if hasattr(value, "values") else value:
                if isinstance(element, Message):
                    _clear_zeros(element)
        elif not value and field.name in _IMPLICIT[message.DESCRIPTOR.full_name]:
            message.ClearField(field.name)
    return message
