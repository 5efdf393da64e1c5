import { create, fromBinary } from "@bufbuild/protobuf";
import { type ServiceError, status as Code } from "@grpc/grpc-js";

import { StatusSchema as RpcStatusSchema } from "./proto/google/rpc/status_pb.js";
import { type Status, StatusSchema } from "./proto/k8s/api/meta/v1_pb.js";

/** For failures without a Kubernetes Status: those of the connection, and of proxies. */
const REASONS: Partial<Record<Code, [number, string]>> = {
  [Code.INVALID_ARGUMENT]: [400, "BadRequest"],
  [Code.FAILED_PRECONDITION]: [400, "BadRequest"],
  [Code.UNAUTHENTICATED]: [401, "Unauthorized"],
  [Code.PERMISSION_DENIED]: [403, "Forbidden"],
  [Code.NOT_FOUND]: [404, "NotFound"],
  [Code.UNIMPLEMENTED]: [405, "MethodNotAllowed"],
  [Code.ALREADY_EXISTS]: [409, "AlreadyExists"],
  [Code.ABORTED]: [409, "Conflict"],
  [Code.OUT_OF_RANGE]: [410, "Expired"],
  [Code.RESOURCE_EXHAUSTED]: [429, "TooManyRequests"],
  [Code.UNAVAILABLE]: [503, "ServiceUnavailable"],
  [Code.CANCELLED]: [503, "ServiceUnavailable"],
  [Code.UNKNOWN]: [503, "ServiceUnavailable"],
  [Code.DEADLINE_EXCEEDED]: [504, "Timeout"],
};
/** gRPC reports a rejected certificate with the same code as an outage, so only the text tells them apart. */
const CERTIFICATE_ERROR = /certificate|unknown.ca/i;

/** A refused or failed call. `reason` is Kubernetes': "NotFound", "Conflict", "AlreadyExists", "Invalid", ... */
export class ApiError extends Error {
  override readonly name = "ApiError";
  readonly reason: string;
  readonly code: number;

  /** `isBroken`: the connection failed, and not the call. */
  constructor(readonly status: Status, readonly isBroken = false) {
    super(`${status.reason}: ${status.message}`);
    this.reason = status.reason;
    this.code = status.code;
  }

  /** Whether the same call may succeed later. */
  get isTransient(): boolean {
    return [429, 500, 503, 504].includes(this.code) && !(this.isBroken && CERTIFICATE_ERROR.test(this.status.message));
  }
}

/** Nothing was stored. `failures` has the error of each rejected write by index; `reason` is that of the first. */
export class TransactionError extends ApiError {
  constructor(readonly failures: Map<number, ApiError>) {
    super([...failures.values()][0]?.status ?? create(StatusSchema));
  }
}

export function failure(code: number, reason: string, message: string, isBroken = false): ApiError {
  return new ApiError(create(StatusSchema, { status: "Failure", code, reason, message }), isBroken);
}

/** The Kubernetes Status inside a gRPC error, or one made of its code. Other errors stay as they are. */
export function apiError(error: unknown): unknown {
  if (!(error instanceof Error) || !("code" in error) || !("metadata" in error)) return error;
  const { code, details, metadata } = error as ServiceError;
  for (const value of metadata.get("grpc-status-details-bin")) {
    const found = fromBinary(RpcStatusSchema, value as Buffer).details.find((detail) => detail.typeUrl.endsWith(`/${StatusSchema.typeName}`));
    if (found) return new ApiError(fromBinary(StatusSchema, found.value));
  }
  const [number, reason] = REASONS[code] ?? [500, "InternalError"];
  return failure(number, reason, details, code === Code.UNAVAILABLE);
}
