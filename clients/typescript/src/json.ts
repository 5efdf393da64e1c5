import { create, type DescField, type DescMessage, getOption, type Message } from "@bufbuild/protobuf";

import { CUSTOM_RESOURCES, splitCustom } from "./custom.js";
import { isSet } from "./presence.js";
import { ObjectMetaSchema } from "./proto/k8s/api/meta/v1_pb.js";
import { field as fieldOption, Form, message as messageOption, type Resource } from "./proto/k8s/options_pb.js";

type Fields = Record<string, unknown>;

/** Group, version and plural of a kind. Other messages have none. */
export function resourceOf(schema: DescMessage): Resource | undefined {
  return CUSTOM_RESOURCES.get(schema) ?? getOption(schema, messageOption).resource;
}

/** The apiVersion and kind, if the schema is that of a kind. */
export function typeOf(schema: DescMessage): { apiVersion: string; kind: string } | undefined {
  const resource = resourceOf(schema);
  return resource && { apiVersion: resource.group ? `${resource.group}/${resource.version}` : resource.version, kind: resource.kind };
}

/** As in YAML and over REST: apiVersion, kind, and the fields that are set. */
export function toJson(schema: DescMessage, message: Message): unknown {
  return JSON.parse(stringify(documentOf(schema, message)));
}

/** Like `toJson`, but keeps bigints, and also accepts plain objects, in which every property counts as set. */
export function documentOf(schema: DescMessage, object: object): unknown {
  const type = typeOf(schema);
  if (!type) return valueOf(schema, object as Fields);
  if (!CUSTOM_RESOURCES.has(schema)) return { ...type, ...(valueOf(schema, object as Fields) as object) };
  const { metadata, content } = splitCustom(object);
  return { ...type, metadata: valueOf(ObjectMetaSchema, metadata), ...content };
}

/** Like `JSON.stringify`, but writes bigints as exact numbers. */
export function stringify(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(stringify).join()}]`;
  if (typeof value !== "object" || value === null || typeof (value as Fields).toJSON === "function") return JSON.stringify(value) ?? "null";
  const entries = Object.entries(value).filter(([, entry]) => entry !== undefined);
  return `{${entries.map(([key, entry]) => `${JSON.stringify(key)}:${stringify(entry)}`).join()}}`;
}

/** Warns of booleans that stayed true after an apply because a message cannot tell false from unset. */
export function warnOfUnsent(schema: DescMessage, applied: unknown, stored: Message, warn: (warning: string) => void): void {
  for (const path of unsentBooleans(schema, applied, stored)) {
    warn(`${path} is still true, because false in a protobuf message counts as unset; to send false, apply a plain object without $typeName`);
  }
}

function unsentBooleans(schema: DescMessage, applied: unknown, stored: unknown): string[] {
  if (!applied || !stored) return [];
  return schema.fields.flatMap((field) => {
    const { localName: name, message } = field;
    const [wanted, found] = [(applied as Fields)[name], (stored as Fields)[name]];
    if (!message) return wanted === false && found === true && !isSet(applied as Fields, field) ? [name] : [];
    if (field.fieldKind === "map") return [];
    const elements = [found].flat();
    return [wanted].flat().flatMap((element, index) => unsentBooleans(message, element, elements[index])).map((path) => `${name}.${path}`);
  });
}

function valueOf(desc: DescMessage, object: Fields): unknown {
  const get = (name: string) => {
    const field = desc.fields.find((field) => field.name === name);
    if (!field) throw new TypeError(`${desc.typeName} has no field ${name}`);
    const value = object[field.localName] ?? (create(desc) as Fields)[field.localName];
    return value === undefined ? undefined : fieldValue(field, value);
  };
  switch (getOption(desc, messageOption).form) {
    case Form.TIME:
      return new Date(Number(get("seconds")) * 1000).toISOString().replace(".000Z", "Z");
    case Form.MICRO_TIME: {
      const micros = String(Math.floor(Number(get("nanos")) / 1000)).padStart(6, "0");
      return new Date(Number(get("seconds")) * 1000).toISOString().replace(".000Z", `.${micros}Z`);
    }
    case Form.DURATION:
      return `${get("duration")}ns`;
    case Form.QUANTITY:
      return get("string") || "0";
    case Form.INT_OR_STRING:
      return get("type") ? get("str_val") : get("int_val");
    case Form.RAW_JSON:
      return JSON.parse(Buffer.from(String(get("raw")), "base64").toString() || "null");
    case Form.ITEMS:
      return get("items");
    case Form.SCHEMA_OR_ARRAY:
      return get("schema") ?? get("j_son_schemas");
    case Form.SCHEMA_OR_BOOL:
      return get("schema") ?? get("allows");
    case Form.SCHEMA_OR_STRINGS:
      return get("schema") ?? get("property");
  }
  const fields: Fields = {};
  for (const field of desc.fields) {
    if (!isSet(object, field)) continue;
    const value = fieldValue(field, object[field.localName]);
    if (getOption(field, fieldOption).inlined) Object.assign(fields, value);
    else fields[field.jsonName] = value;
  }
  return fields;
}

function fieldValue(field: DescField, value: unknown): unknown {
  const single = (element: unknown) => {
    if (field.message) return valueOf(field.message, element as Fields);
    return element instanceof Uint8Array ? Buffer.from(element).toString("base64") : element;
  };
  if (field.fieldKind === "list") return (value as unknown[]).map(single);
  if (field.fieldKind === "map") return Object.fromEntries(Object.entries(value as Fields).map(([key, element]) => [key, single(element)]));
  return single(value);
}
