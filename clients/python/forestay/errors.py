"""`ApiError`: a refused or failed call."""

from __future__ import annotations

import re

import grpc
from google.rpc import status_pb2

from .meta.v1 import Status

# For failures without a Kubernetes Status: those of the connection, and of proxies.
_REASONS = {
    grpc.StatusCode.INVALID_ARGUMENT: (400, "BadRequest"),
    grpc.StatusCode.FAILED_PRECONDITION: (400, "BadRequest"),
    grpc.StatusCode.UNAUTHENTICATED: (401, "Unauthorized"),
    grpc.StatusCode.PERMISSION_DENIED: (403, "Forbidden"),
    grpc.StatusCode.NOT_FOUND: (404, "NotFound"),
    grpc.StatusCode.UNIMPLEMENTED: (405, "MethodNotAllowed"),
    grpc.StatusCode.ALREADY_EXISTS: (409, "AlreadyExists"),
    grpc.StatusCode.ABORTED: (409, "Conflict"),
    grpc.StatusCode.OUT_OF_RANGE: (410, "Expired"),
    grpc.StatusCode.RESOURCE_EXHAUSTED: (429, "TooManyRequests"),
    grpc.StatusCode.UNAVAILABLE: (503, "ServiceUnavailable"),
    grpc.StatusCode.CANCELLED: (503, "ServiceUnavailable"),
    grpc.StatusCode.UNKNOWN: (503, "ServiceUnavailable"),
    grpc.StatusCode.DEADLINE_EXCEEDED: (504, "Timeout"),
}
# gRPC reports a rejected certificate with the same code as an outage, so only the text tells them apart.
_CERTIFICATE_ERROR = re.compile("certificate|unknown.ca|hostname verification|create security handshaker", re.I)
# How gRPC reports unusable credentials. With TLS 1.3, the server's alert arrives after the handshake, as unreadable data.
_CREDENTIAL_ERRORS = {
    "failed to connect.*TSI_DATA_CORRUPTED": "the server rejected the client certificate; check its expiry date and its CA",
    "^Illegal metadata": "the token must be printable ASCII",
}


class ApiError(Exception):
    """A refused or failed call. `reason` is Kubernetes': "NotFound", "Conflict", "AlreadyExists", "Invalid", ..."""

    def __init__(self, status: Status, is_broken: bool = False) -> None:
        super().__init__(f"{status.reason}: {status.message}")
        self.status = status
        self.reason = status.reason
        self.code = status.code
        # The connection failed, and not the call.
        self.is_broken = is_broken

    @property
    def is_transient(self) -> bool:
        """Whether the same call may succeed later."""
        return self.code in (429, 500, 503, 504) and not (self.is_broken and _CERTIFICATE_ERROR.search(self.status.message))


class TransactionError(ApiError):
    """Nothing was stored. `failures` has the error of each rejected write by index; `reason` is that of the first."""

    def __init__(self, failures: dict[int, ApiError]) -> None:
        super().__init__(next(iter(failures.values())).status)
        self.failures = failures


def api_error(error: grpc.RpcError) -> ApiError:
    """The Kubernetes Status inside a gRPC error, or one made of its code."""
    if not isinstance(error, grpc.Call):
        return ApiError(Status(code=500, reason="InternalError", message=str(error)))
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin" and isinstance(value, bytes):
            for detail in status_pb2.Status.FromString(value).details:
                if detail.type_url.endswith("/k8s.api.meta.v1.Status"):
                    return ApiError(Status.FromString(detail.value))
    details = error.details() or ""
    for pattern, cause in _CREDENTIAL_ERRORS.items():
        if re.search(pattern, details):
            return ApiError(Status(status="Failure", code=401, reason="Unauthorized", message=f"{cause} ({details})"))
    code, reason = _REASONS.get(error.code(), (500, "InternalError"))
    status = Status(status="Failure", code=code, reason=reason, message=details)
    return ApiError(status, is_broken=error.code() == grpc.StatusCode.UNAVAILABLE)
