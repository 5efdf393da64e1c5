/** Custom kinds, which the client's methods accept in place of a generated schema. */
import { create, type DescMessage, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";

import { CustomObjectSchema } from "./proto/forestay/api/v1/object_pb.js";
import type { ObjectMeta, ObjectMetaSchema } from "./proto/k8s/api/meta/v1_pb.js";
import { type Resource, ResourceSchema } from "./proto/k8s/options_pb.js";

/** Typed metadata, and the other top-level fields as JSON values. */
export type CustomObject<Content> = Message<"forestay.api.v1.CustomObject"> & { metadata: ObjectMeta } & Content;

export interface CustomResourceOptions {
  /** "example.com/v1" */
  apiVersion: string;
  kind: string;
  plural: string;
  /** True by default. */
  namespaced?: boolean;
}

export const CUSTOM_RESOURCES = new WeakMap<DescMessage, Resource>();

/** Declares a kind whose objects have the fields of `Content`, such as `spec` and `status`. Only this package's functions accept it. */
export function customResource<Content extends object>(options: CustomResourceOptions): GenMessage<CustomObject<Content>> {
  const { apiVersion, kind, plural, namespaced = true } = options;
  const [group, version] = apiVersion.split("/");
  if (!group || !version) throw new TypeError(`apiVersion ${JSON.stringify(apiVersion)} must have the form GROUP/VERSION`);
  const schema = Object.create(CustomObjectSchema) as GenMessage<CustomObject<Content>>;
  CUSTOM_RESOURCES.set(schema, create(ResourceSchema, { group, version, kind, plural, namespaced }));
  return schema;
}

export function splitCustom(object: object): { metadata: MessageInitShape<typeof ObjectMetaSchema>; content: object } {
  const { metadata, ...content } = object as Record<string, unknown>;
  if (content.json instanceof Uint8Array) throw new TypeError("protobuf's create() and clone() drop the fields of a custom object; pass a plain object");
  delete content.$typeName;
  return { metadata: metadata ?? {}, content };
}
