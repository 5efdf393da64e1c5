"""A chained CNI plugin that only some pods need, like that of a service mesh."""

import json

from .base import Fault, PodDependency

PLUGIN = """#!/bin/sh
cd "$(dirname "$0")"
[ "$CNI_COMMAND" != VERSION ] || exec echo '{"cniVersion": "0.4.0", "supportedVersions": ["0.4.0"]}'
case "$(cat fault) $CNI_ARGS" in
down*K8S_POD_NAME=cniplugin-*) echo '{"code": 11, "msg": "the agent is down"}'; exit 1 ;;
hanging*K8S_POD_NAME=cniplugin-*) until [ -e released ]; do sleep 1; done; exit 1 ;;
nonsense*K8S_POD_NAME=cniplugin-*) exec echo '{"ips": [7, {"address": "none"}]}' ;;
esac
# Without settings, this plugin only passes on the previous result.
exec /usr/lib/cni/tuning
"""


class CniPlugin(PodDependency):
    def prepare(self) -> list[str]:
        (self.directory / "mock").write_text(PLUGIN)
        (self.directory / "mock").chmod(0o755)
        ipam = {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}, {"type": "mock"}]}
        (self.directory / "pods.conflist").write_text(json.dumps(network))
        directories = [f"--cni-conf-dir={self.directory}", f"--cni-bin-dir={self.directory},/usr/lib/cni"]
        return ["--pod-network=cni", "--pod-cidr=10.244.0.0/16", *directories]

    def set_fault(self, fault: Fault | None) -> None:
        super().set_fault(fault)
        (self.directory / "fault").write_text(fault or "")

    def release(self) -> None:
        (self.directory / "released").touch()
