"""A CSI driver and a device plugin, which register with a socket in the kubelet's plugin directory."""

import re
import threading
from abc import abstractmethod
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc  # type: ignore[import-not-found,import-untyped,unused-ignore]
from harness.bystander import Tenant

from .base import Fault, PodDependency


def field(number: int, value: bytes) -> bytes:
    """Encodes a short string or message as a protobuf field."""
    assert len(value) < 128
    return bytes([number << 3 | 2, len(value)]) + value


class KubeletPlugin(PodDependency):
    """Unless the plugin is down, its registration service works, as if a sidecar provided it."""

    info: bytes
    server: Any = None

    def set_fault(self, fault: Fault | None) -> None:
        super().set_fault(fault)
        if fault == Fault.DOWN and self.server:
            self.server.stop(None).wait()
            self.server = None
        elif fault != Fault.DOWN and not self.server:
            sockets = self.cluster.init / "root/var/lib/kubelet/plugins_registry"
            sockets.mkdir(parents=True, exist_ok=True)
            self.server = grpc.server(ThreadPoolExecutor(64), handlers=[self])
            self.server.add_insecure_port(f"unix:{sockets}/{self.name}.sock")
            self.server.start()

    def service(self, details: Any) -> Any:
        """Implements grpc.GenericRpcHandler. On the wire, a unary response is a stream of one message."""
        return grpc.unary_stream_rpc_method_handler(partial(self.handle, details.method.split("/")[-1]))

    def handle(self, method: str, request: bytes, context: Any) -> Iterator[bytes]:
        if method in ("GetInfo", "NotifyRegistrationStatus"):
            yield self.info if method == "GetInfo" else b""
        elif self.fault == Fault.HANGING:
            self.released.wait()
            context.abort(grpc.StatusCode.UNAVAILABLE, "the call was dropped")
        elif self.fault:
            yield b"\xff not protobuf"
        else:
            yield self.respond(method, request)
            ended = threading.Event()
            if method == "ListAndWatch" and context.add_callback(ended.set):
                ended.wait()

    @abstractmethod
    def respond(self, method: str, request: bytes) -> bytes: ...


class CsiDriver(KubeletPlugin):
    info = field(1, b"CSIPlugin") + field(2, b"csi.test") + field(4, b"1.0.0")

    def install(self, tenant: Tenant) -> None:
        super().install(tenant)
        driver = {"metadata": {"name": "csi.test"}, "spec": {"attachRequired": False, "volumeLifecycleModes": ["Ephemeral"]}}
        self.cluster.apply({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", **driver})

    def respond(self, method: str, request: bytes) -> bytes:
        if method == "NodePublishVolume":
            [target] = re.findall(rb"/var/lib/kubelet/pods/[\w/.~-]+/mount", request)
            self.cluster.run("mount", "--mkdir", "-t", "tmpfs", "mock", target.decode())
        return field(1, b"node") if method == "NodeGetInfo" else b""

    def pod(self) -> dict[str, Any]:
        return {"volumes": [{"name": "data", "csi": {"driver": "csi.test"}}]}

    def container(self) -> dict[str, Any]:
        return {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}


class DevicePlugin(KubeletPlugin):
    info = field(1, b"DevicePlugin") + field(2, b"mock.test/gpu") + field(4, b"v1beta1")

    def respond(self, method: str, request: bytes) -> bytes:
        devices = b"".join(field(1, field(1, name) + field(2, b"Healthy")) for name in [b"a", b"b", b"c"])
        return {"ListAndWatch": devices, "Allocate": field(1, b"")}.get(method, b"")

    def container(self) -> dict[str, Any]:
        return {"resources": {"limits": {"mock.test/gpu": "1"}}}
