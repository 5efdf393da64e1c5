// The TypeScript route of ../python/properties.py, which sends one write per line: properties.js MANAGER.
import { createInterface } from "node:readline";

import { type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { ApiError, Client, configFromKubeconfig, customResource } from "forestay";
import { ObjectSchema } from "forestay/proto/forestay/api/v1/object";

type Fields = Record<string, unknown>;

const INLINED = ["volume_source", "handler", "local_object_reference"];
const Thing = customResource({ apiVersion: "test.example.com/v1", kind: "Thing", plural: "things" });

/** The object literal that a user would write for this JSON. */
function literal(schema: DescMessage, document: unknown): Fields {
  if (schema.name === "Quantity") return { string: document };
  if (schema.name === "IntOrString") return typeof document === "string" ? { type: 1n, strVal: document } : { intVal: document };
  const found: Fields = {};
  for (const field of schema.fields) {
    const single = (value: unknown) => {
      if (field.message) return literal(field.message, value);
      if (field.scalar === ScalarType.BYTES) return Buffer.from(value as string, "base64");
      return field.scalar === ScalarType.INT64 ? BigInt(value as number) : value;
    };
    const value = INLINED.includes(field.name) ? document : (document as Fields)[field.jsonName];
    if (value === undefined) continue;
    if (field.fieldKind === "map") found[field.localName] = Object.fromEntries(Object.entries(value as Fields).map(([key, one]) => [key, single(one)]));
    else found[field.localName] = Array.isArray(value) ? value.map(single) : single(value);
  }
  return found;
}

const client = await Client.connect({ ...configFromKubeconfig(), namespace: "typescript" }, process.argv[2]);
client.onWarning = () => {};
for await (const line of createInterface({ input: process.stdin })) {
  const [verb, name, document] = JSON.parse(line) as [string, string, Fields];
  const kind: DescMessage = ObjectSchema.fields.find(({ message }) => message?.name === name)?.message ?? Thing;
  const object = kind === Thing ? document : literal(kind, document);
  const written = verb === "create" ? client.create(kind, object) : client.apply(kind, object, { force: true });
  console.log(JSON.stringify(await written.then(() => "", (error) => (error instanceof ApiError ? error.reason || "Unknown" : String(error)))));
}
client.close();
