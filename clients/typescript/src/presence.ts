/** Decides which fields of an object count as set, and so are sent by an apply. */
import { type DescField, type DescMessage, isFieldSet, isMessage, type Message } from "@bufbuild/protobuf";

/** A hidden property of a received message: one bit for the number of each field that was not zero. */
const RECEIVED = Symbol("received");

type Fields = Record<string, unknown> & { [RECEIVED]?: bigint };

/** Records the fields that the server sent. If one of them is zero later, the caller assigned that zero. */
export function markReceived(schema: DescMessage, message: Message): void {
  let received = 0n;
  for (const field of schema.fields) {
    const value = (message as Fields)[field.localName];
    if (!value || !isFieldSet(message, field)) continue;
    received |= bitOf(field);
    if (field.fieldKind === "message") markReceived(field.message, value as Message);
    else if (field.message) for (const element of Object.values(value)) markReceived(field.message, element as Message);
  }
  Object.defineProperty(message, RECEIVED, { value: received });
}

export function isSet(object: Fields, field: DescField): boolean {
  const value = object[field.localName];
  if (value === undefined || value === null) return false;
  // Callers empty this list because an apply must not contain it.
  if (field.name === "managed_fields") return (value as unknown[]).length > 0;
  const wasReceived = ((object[RECEIVED] ?? 0n) & bitOf(field)) !== 0n;
  return wasReceived || !isMessage(object) || isFieldSet(object, field);
}

function bitOf(field: DescField): bigint {
  return 1n << BigInt(field.number);
}
