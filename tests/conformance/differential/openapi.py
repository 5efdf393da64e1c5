"""The types of a kind's fields, from the server's OpenAPI v3."""
from dataclasses import dataclass

from client import Client, Failure
from paths import Json


@dataclass(frozen=True)
class Type:
    schemas: dict[str, Json]
    schema: Json
    # Without its package, as in `Container`. Empty for lists, maps and plain values.
    name: str = ""

    def inner(self, schema: Json) -> "Type":
        reference = schema.get("allOf", [schema])[0].get("$ref", "").rpartition("/")[2]
        return Type(self.schemas, self.schemas[reference] if reference else schema, reference.rpartition(".")[2])

    @property
    def shape(self) -> str:
        if self.name in ("Quantity", "IntOrString", "Time", "MicroTime"):
            return self.name
        if "properties" in self.schema:
            return "struct"
        if "additionalProperties" in self.schema:
            return "map"
        return "bytes" if self.schema.get("format") == "byte" else str(self.schema.get("type", "object"))

    @property
    def fields(self) -> dict[str, "Type"]:
        return {name: self.inner(schema) for name, schema in self.schema.get("properties", {}).items()}

    @property
    def element(self) -> "Type":
        """Of a list or map."""
        return self.inner(self.schema.get("items") or self.schema["additionalProperties"])

    @property
    def required(self) -> list[str]:
        return list(self.schema.get("required", []))

    @property
    def enum(self) -> list[str]:
        return list(self.schema.get("enum", []))


@dataclass(frozen=True)
class Resource:
    type: Type
    # The path of the collection.
    path: str
    is_namespaced: bool
    has_status: bool


def find_resource(client: Client, api_version: str, kind: str, namespace: str) -> Resource:
    group, _, version = api_version.rpartition("/")
    base = f"/apis/{api_version}" if group else f"/api/{version}"
    discovery, document = client.get(base), client.get(f"/openapi/v3{base}")
    if discovery.code != 200 or document.code != 200:
        raise Failure(f"the server does not describe {api_version}")
    resources = {resource["name"]: resource for resource in discovery.body["resources"]}
    plural = next(name for name, resource in resources.items() if resource["kind"] == kind and "/" not in name)
    schemas, wanted = document.body["components"]["schemas"], {"group": group, "version": version, "kind": kind}
    schema = next(schema for schema in schemas.values() if wanted in schema.get("x-kubernetes-group-version-kind", []))
    is_namespaced = resources[plural]["namespaced"]
    path = f"{base}/namespaces/{namespace}/{plural}" if is_namespaced else f"{base}/{plural}"
    return Resource(Type(schemas, schema, kind), path, is_namespaced, f"{plural}/status" in resources)
