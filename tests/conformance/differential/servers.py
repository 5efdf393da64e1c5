"""Starts either API server with its store, without controllers, and with the same settings."""
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass

from client import Client, Endpoint, Failure

ADDRESS = "10.9.9.9"
SERVICE_CIDR = "10.96.0.0/16"
TOKEN = "admin"
START_SECONDS_MAX = 300
# What both servers create by themselves, shortly after they have started.
BOOTSTRAPPED = ("/readyz", "/api/v1/namespaces/kube-node-lease", "/api/v1/namespaces/default/services/kubernetes")
# What Kubernetes 1.37 has turned on, and 1.36 has behind gates.
FEATURE_GATES = (
    "ClusterTrustBundle",
    "ClusterTrustBundleProjection",
    "HPAScaleToZero",
    "PodCertificateRequest",
    "StorageVersionMigrator",
)
BETA_APIS = ("certificates.k8s.io/v1beta1", "storagemigration.k8s.io/v1beta1")

Command = list[str]


@dataclass(frozen=True)
class Settings:
    folder: pathlib.Path
    # The API's; the store and the controllers have the next three.
    port: int
    service_cidr: str
    # Forestay's controllers do what Kubernetes' API server does itself, such as establishing custom resources.
    has_controllers: bool

    def shared_flags(self) -> Command:
        (self.folder / "tokens.csv").write_text(f"{TOKEN},admin,1,system:masters\n")
        return [f"--token-auth-file={self.folder}/tokens.csv", "--authorization-mode=Node,RBAC"]


@dataclass(frozen=True)
class Kubernetes:
    kube_apiserver: pathlib.Path
    etcd: pathlib.Path

    def prepare(self, settings: Settings) -> list[Command]:
        folder, key = settings.folder, settings.folder / "service-accounts.key"
        run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(key)])
        clients, peers = (f"http://127.0.0.1:{settings.port + offset}" for offset in (1, 2))
        etcd = [
            str(self.etcd),
            f"--data-dir={folder}/etcd",
            "--unsafe-no-fsync",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
        ]
        apiserver = [
            str(self.kube_apiserver),
            *settings.shared_flags(),
            f"--etcd-servers={clients}",
            f"--secure-port={settings.port}",
            f"--advertise-address={ADDRESS}",
            f"--service-cluster-ip-range={settings.service_cidr}",
            f"--cert-dir={folder}/certificates",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            # As kubeadm sets it up.
            "--allow-privileged",
            "--enable-admission-plugins=NodeRestriction",
            f"--feature-gates={','.join(f'{gate}=true' for gate in FEATURE_GATES)}",
            f"--runtime-config={','.join(f'{api}=true' for api in BETA_APIS)}",
        ]
        return [etcd, apiserver]


@dataclass(frozen=True)
class Forestay:
    bin: pathlib.Path

    def prepare(self, settings: Settings) -> list[Command]:
        program = str(self.bin / "forestay")
        flags = [
            f"--data-dir={settings.folder}/data",
            "--node-name=master",
            f"--advertise-address={ADDRESS}",
            f"--service-cidr={settings.service_cidr}",
            f"--api-port={settings.port}",
            f"--store-port={settings.port + 1}",
            f"--store-peer-port={settings.port + 2}",
            f"--controllers-port={settings.port + 3}",
        ]
        if "," in settings.service_cidr:
            ranges = ("fd00:10:244::/56" if ":" in cidr else "10.244.0.0/16" for cidr in settings.service_cidr.split(","))
            flags.append(f"--pod-cidr={','.join(ranges)}")
        run([program, "init", *flags])
        store = f"--store=https://127.0.0.1:{settings.port + 1}"
        commands = [[program, "raft-store", *flags], [program, "apiserver", store, *flags, *settings.shared_flags()]]
        if settings.has_controllers:
            commands.append([program, "controllers", f"--server=https://127.0.0.1:{settings.port}", *flags])
        return commands


Server = Kubernetes | Forestay


def enter_network_namespace() -> None:
    """Starts this program again in a network of its own: no port is taken there, and no request leaves it."""
    marker = "DIFFERENTIAL_HAS_NETWORK_NAMESPACE"
    if marker not in os.environ:
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        environment = {**os.environ, marker: "1", "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        os.execvpe("unshare", ["unshare", "--net", *as_root, sys.executable, *sys.argv], environment)
    run(["ip", "link", "set", "lo", "up"])
    run(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])


@contextlib.contextmanager
def start(server: Server, port: int, service_cidr: str = SERVICE_CIDR, has_controllers: bool = False) -> Iterator[Endpoint]:
    with tempfile.TemporaryDirectory(prefix="forestay-differential.") as name, contextlib.ExitStack() as stack:
        folder = pathlib.Path(name)
        log = stack.enter_context((folder / "log").open("w"))
        processes = []
        for command in server.prepare(Settings(folder, port, service_cidr, has_controllers)):
            process = subprocess.Popen(["setpriv", "--pdeathsig=KILL", *command], stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)
            processes.append(process)

        def failure(what: str) -> Failure:
            return Failure(f"the server {what}. The end of its log:\n{(folder / 'log').read_text(errors='replace')[-4000:]}")

        endpoint = Endpoint(f"https://127.0.0.1:{port}", TOKEN)
        client, deadline = Client(endpoint), time.monotonic() + START_SECONDS_MAX
        while not all(client.get(path).code == 200 for path in BOOTSTRAPPED):
            if time.monotonic() > deadline or any(process.poll() is not None for process in processes):
                raise failure("did not start")
            time.sleep(0.1)
        yield endpoint
        if any(process.poll() is not None for process in processes):
            raise failure("has ended")


def run(command: Command) -> None:
    try:
        subprocess.run(command, check=True, capture_output=True, text=True)
    except subprocess.CalledProcessError as error:
        raise Failure(f"{' '.join(command)}: {error.stderr}") from error
    except OSError as error:
        raise Failure(f"{command[0]}: {error.strerror}") from error
