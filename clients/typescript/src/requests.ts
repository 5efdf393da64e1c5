/** Builds the requests that `Client` sends one by one and `Transaction` sends together. No I/O. */
import { create, type DescMessage, type MessageInitShape } from "@bufbuild/protobuf";

import { CUSTOM_RESOURCES } from "./custom.js";
import { documentOf, resourceOf, stringify, typeOf } from "./json.js";
import { metadataOf, wrap } from "./kinds.js";
import type { Object$ } from "./proto/forestay/api/v1/object_pb.js";
import {
  type DeleteRequest, DeleteRequestSchema, type PatchRequest, PatchRequest_Type as Type, PatchRequestSchema, type Target, TargetSchema,
} from "./proto/forestay/api/v1/objects_pb.js";

const PATCH_TYPES = { merge: Type.MERGE, strategic: Type.STRATEGIC, json: Type.JSON, apply: Type.APPLY };
/** Without a propagation policy, the API leaves the pods of these resources running. */
const ORPHANING = ["batch/jobs", "/replicationcontrollers"];

export interface WriteOptions {
  /** Checks the write without storing it. */
  dryRun?: boolean;
}

export interface ApplyOptions extends WriteOptions {
  /** Takes over fields of other managers. */
  force?: boolean;
  /** Writes the status subresource. */
  status?: boolean;
}

export interface PatchOptions extends ApplyOptions {
  namespace?: string;
  /** By default "json" for an array, "merge" for custom objects, and otherwise "strategic". */
  type?: keyof typeof PATCH_TYPES;
}

export interface DeleteOptions extends WriteOptions {
  namespace?: string;
  graceSeconds?: number;
  /** By default, dependents are deleted in the background. */
  propagation?: "Background" | "Foreground" | "Orphan";
  /** A precondition. */
  uid?: string;
  /** A precondition. */
  resourceVersion?: string;
}

/** The fields that a create and an update request share. */
interface WriteRequest {
  target: Target;
  object: Object$;
  options: WriteOptions & { fieldManager: string };
}

export class Requests {
  constructor(private readonly namespace: string, private readonly fieldManager: string) {}

  target(kind: DescMessage, namespace?: string, name = ""): Target {
    const resource = resourceOf(kind);
    if (!resource) throw new TypeError(`${kind.typeName} is not an API kind`);
    const { group, version, plural, namespaced } = resource;
    return create(TargetSchema, { group, version, resource: plural, namespace: namespaced ? (namespace ?? this.namespace) : "", name });
  }

  write<S extends DescMessage>(kind: S, object: MessageInitShape<S>, { dryRun }: WriteOptions = {}): WriteRequest {
    const { namespace, name } = metadataOf(object) ?? {};
    return { target: this.target(kind, namespace || undefined, name), object: wrap(kind, object), options: { fieldManager: this.fieldManager, dryRun } };
  }

  apply(kind: DescMessage, object: object, options: ApplyOptions): PatchRequest {
    const { namespace, name = "" } = metadataOf(object) ?? {};
    return this.patch(kind, name, documentOf(kind, object) as object, { ...options, namespace: namespace || undefined, type: "apply" });
  }

  patch(kind: DescMessage, name: string, patch: object, options: PatchOptions): PatchRequest {
    const { namespace, force, status, dryRun } = options;
    const type = options.type ?? (Array.isArray(patch) ? "json" : CUSTOM_RESOURCES.has(kind) ? "merge" : "strategic");
    const document = type === "apply" ? { ...typeOf(kind), ...patch, metadata: { name, ...metadataOf(patch) } } : patch;
    return create(PatchRequestSchema, {
      target: { ...this.target(kind, namespace, name), subresource: status ? "status" : "" },
      type: PATCH_TYPES[type],
      patch: Buffer.from(stringify(document)),
      options: { fieldManager: this.fieldManager, dryRun },
      force,
    });
  }

  delete(kind: DescMessage, name: string, { namespace, graceSeconds, propagation, uid, resourceVersion, dryRun }: DeleteOptions): DeleteRequest {
    const target = this.target(kind, namespace, name);
    const options = {
      gracePeriodSeconds: graceSeconds === undefined ? undefined : BigInt(graceSeconds),
      propagationPolicy: propagation ?? (ORPHANING.includes(`${target.group}/${target.resource}`) ? "Background" : undefined),
      preconditions: { uid, resourceVersion },
      dryRun: dryRun ? ["All"] : [],
    };
    return create(DeleteRequestSchema, { target, options });
  }
}
