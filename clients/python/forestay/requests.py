"""Builds the requests that `Client` sends one by one and `Transaction` sends together. No I/O."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from .custom import CustomObject
from .json import api_version, resource_of, to_json
from .kinds import AnyObject, metadata, wrap
from .meta.v1 import DeleteOptions, Preconditions
from .proto.forestay.api.v1 import objects_pb2 as api

Patch = Mapping[str, Any] | Sequence[Mapping[str, Any]]
PatchType = Literal["merge", "strategic", "json", "apply"]
Propagation = Literal["Background", "Foreground", "Orphan"]

# Without a propagation policy, the API leaves the pods of these resources running.
_ORPHANING = (("batch", "jobs"), ("", "replicationcontrollers"))


@dataclass(frozen=True)
class Requests:
    namespace: str
    field_manager: str
    dry_run: bool = False

    def target(self, kind: type[Any], namespace: str | None, name: str = "", status: bool = False) -> api.Target:
        resource = resource_of(kind)
        if not resource.plural:
            raise TypeError(f"{kind.__name__} is not an API kind")
        return api.Target(
            group=resource.group,
            version=resource.version,
            resource=resource.plural,
            namespace=(self.namespace if namespace is None else namespace) if resource.namespaced else "",
            name=name,
            subresource="status" if status else "",
        )

    def create(self, object: AnyObject) -> api.CreateRequest:
        return api.CreateRequest(target=self._target_of(object), object=wrap(object), options=self._options())

    def update(self, object: AnyObject) -> api.UpdateRequest:
        return api.UpdateRequest(target=self._target_of(object), object=wrap(object), options=self._options())

    def apply(self, object: AnyObject, force: bool, status: bool = False) -> api.PatchRequest:
        meta = metadata(object)
        return self.patch(type(object), meta.name, to_json(object), meta.namespace or None, "apply", force, status)

    def patch(
        self,
        kind: type[Any],
        name: str,
        patch: Patch,
        namespace: str | None,
        type: PatchType | None,
        force: bool,
        status: bool = False,
    ) -> api.PatchRequest:
        target, resource = self.target(kind, namespace, name, status), resource_of(kind)
        if not isinstance(patch, Mapping):
            type = type or "json"
        elif type == "apply":
            named = {"name": name, **patch.get("metadata", {})}
            patch = {"apiVersion": api_version(resource), "kind": resource.kind, **patch, "metadata": named}
        type = type or ("merge" if issubclass(kind, CustomObject) else "strategic")
        body = json.dumps(patch, ensure_ascii=False).encode()
        return api.PatchRequest(target=target, type=type.upper(), patch=body, options=self._options(), force=force)

    def delete(
        self,
        kind: type[Any],
        name: str,
        namespace: str | None,
        grace_seconds: int | None,
        propagation: Propagation | None,
        uid: str | None = None,
        resource_version: str | None = None,
    ) -> api.DeleteRequest:
        target = self.target(kind, namespace, name)
        options = DeleteOptions(
            grace_period_seconds=grace_seconds,
            propagation_policy=propagation or ("Background" if (target.group, target.resource) in _ORPHANING else None),
            preconditions=Preconditions(uid=uid, resource_version=resource_version),
            dry_run=["All"] if self.dry_run else [],
        )
        return api.DeleteRequest(target=target, options=options)

    def _target_of(self, object: AnyObject) -> api.Target:
        return self.target(type(object), metadata(object).namespace or None, metadata(object).name)

    def _options(self) -> api.WriteOptions:
        return api.WriteOptions(field_manager=self.field_manager, dry_run=self.dry_run)
