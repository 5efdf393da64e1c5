/** Converts built-in and custom objects to and from the API's `Object`. */
import { create, type DescMessage, type Message, type MessageInitShape, type MessageShape } from "@bufbuild/protobuf";

import { CUSTOM_RESOURCES, splitCustom } from "./custom.js";
import { stringify, typeOf } from "./json.js";
import { markReceived } from "./presence.js";
import { type Object$, ObjectSchema } from "./proto/forestay/api/v1/object_pb.js";
import { type ObjectMeta, type OwnerReference, OwnerReferenceSchema } from "./proto/k8s/api/meta/v1_pb.js";

/** The field of `Object` for each kind. */
const FIELDS = new Map(ObjectSchema.oneofs[0]?.fields.map((field) => [field.message?.typeName, field.localName]));

export function metadataOf(object: object): Partial<ObjectMeta> | undefined {
  return (object as { metadata?: ObjectMeta }).metadata;
}

/** Names a stored object as the controller of another, which is then deleted with it. */
export function ownerReference<S extends DescMessage>(kind: S, owner: MessageShape<S>): OwnerReference {
  const { name, uid } = metadataOf(owner) ?? {};
  return create(OwnerReferenceSchema, { ...typeOf(kind), name, uid, controller: true });
}

export function wrap<S extends DescMessage>(kind: S, object: MessageInitShape<S>): Object$ {
  if (CUSTOM_RESOURCES.has(kind)) {
    const { metadata, content } = splitCustom(object);
    return create(ObjectSchema, { ...typeOf(kind), object: { case: "custom", value: { metadata, json: Buffer.from(stringify(content)) } } });
  }
  const wrapped = create(ObjectSchema);
  wrapped.object = { case: fieldOf(kind), value: create(kind, object) } as unknown as Object$["object"];
  return wrapped;
}

export function reader<S extends DescMessage>(kind: S): (object: Object$ | undefined) => MessageShape<S> {
  const field = fieldOf(kind);
  return (wrapped) => {
    const object = wrapped?.object;
    if (object?.case !== field) throw new TypeError(`the server sent ${object?.case ?? "nothing"} instead of ${field}`);
    markReceived(kind, object.value);
    if (object.case !== "custom") return object.value as Message as MessageShape<S>;
    const { $typeName, metadata, json } = object.value;
    return { ...JSON.parse(Buffer.from(json).toString() || "{}"), $typeName, metadata } as MessageShape<S>;
  };
}

function fieldOf(kind: DescMessage): string {
  const field = FIELDS.get(kind.typeName);
  if (!field) throw new TypeError(`${kind.typeName} is not an API kind`);
  return field;
}
