"""Starts a cluster of three masters on loopback and tries the client packages on it, each as a program of its own.

usage: packages.py PROGRAMS PYTHON NODE_FOLDER

The programs say "watching" once they are in the middle of a watch; then the master that they use ends.
"""

import base64
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

import yaml

PORTS = ["api", "failover", "store", "store-peer", "kubelet", "proxy", "proxy-health", "controllers", "scheduler"]
START_SECONDS = 90
PROGRAM_SECONDS = 180

programs, python, node_folder = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3])


def until(what: str, holds: Callable[[], object], seconds: float = START_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit(f"not within {seconds} s: {what}")
        time.sleep(0.1)


def free_ports() -> list[int]:
    """Each with the ports 100 and 200 above it, which further masters use."""
    held: list[socket.socket] = []
    ports: list[int] = []
    while len(ports) < len(PORTS):
        port, sockets = random.randrange(10_000, 30_000), []
        try:
            for above in (0, 100, 200):
                sockets.append(socket.create_server(("127.0.0.1", port + above)))
            ports.append(port)
        except OSError:
            pass
        held += sockets
    for each in held:
        each.close()
    return ports


def child_of(parent: int, word: str) -> int:
    """The process with this word in its command line."""
    for task in Path(f"/proc/{parent}/task").iterdir():
        for pid in (task / "children").read_text().split():
            if word.encode() in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
                return int(pid)
    raise SystemExit(f"no process was started with {word}")


def stay(kubeconfig: Path, *words: str, text: str = "") -> str:
    command = [programs / "stay", "--kubeconfig", kubeconfig, *words]
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"stay {' '.join(words)}: {done.stderr}")
    return done.stdout


def answers(kubeconfig: Path, wanted: str, *words: str) -> bool:
    try:
        return wanted in stay(kubeconfig, *words)
    except OSError:
        return False


def have_joined(data: Path, port: int) -> bool:
    """Whether three masters vote in the store."""
    command = [programs / "forestay", "members", f"--data-dir={data}", f"--at=127.0.0.1:{port}"]
    lines = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    return len(lines) == 3 and not any("learns" in line for line in lines)


def prepare(folder: Path, ports: list[int]) -> dict[str, str]:
    """Kubeconfigs, and the files of a service account as pods have them. Returns the environment of the clients."""
    admin = folder / "data" / "admin.kubeconfig"
    until("the node is ready", lambda: answers(admin, " Ready", "get", "nodes"))
    until("three masters have joined", lambda: have_joined(folder / "data", ports[PORTS.index("store-peer")]))
    stay(admin, "apply", "-f", "-", text=(Path(__file__).parent.parent / "account.yaml").read_text())
    config = yaml.safe_load(admin.read_text())
    # Without the node's API proxy, which selects a master itself.
    cluster = config["clusters"][0]["cluster"]
    cluster["server"] = f"https://127.0.0.1:{ports[0]}"
    masters = folder / "masters.kubeconfig"
    masters.write_text(yaml.safe_dump(config))
    account = folder / "account"
    account.mkdir()
    (account / "token").write_text(stay(admin, "create", "token", "worker", "-n", "clients"))
    (account / "namespace").write_text("clients")
    (account / "ca.crt").write_bytes(base64.b64decode(cluster["certificate-authority-data"]))
    server = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(ports[0] + 100)}
    return {**os.environ, **server, "KUBECONFIG": str(masters), "ACCOUNT": str(account)}


def try_examples(kubeconfig: Path) -> None:
    """The examples apply the same object, through the node's API proxy."""
    example = Path(__file__).parents[3] / "clients" / "python" / "examples" / "apply.py"
    environment = {**os.environ, "KUBECONFIG": str(kubeconfig)}
    printed = [
        subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True, timeout=PROGRAM_SECONDS).stdout
        for command in ([python, example], ["node", node_folder / "examples" / "apply.js"])
    ]
    uid = stay(kubeconfig, "get", "deployment", "web", "-o", "jsonpath={.metadata.uid}")
    if printed != [f"{uid}\n"] * 2:
        raise SystemExit(f"the examples printed {printed}, and the object has the uid {uid}")


def try_clients(up: int, environment: dict[str, str]) -> None:
    commands = {
        "python": [python, str(Path(__file__).with_name("package.py"))],
        "typescript": ["node", str(node_folder / "package.js")],
    }
    clients = {
        name: subprocess.Popen([*command, name], env=environment, cwd="/", stdout=subprocess.PIPE, text=True)
        for name, command in commands.items()
    }
    limit = threading.Timer(PROGRAM_SECONDS, lambda: [client.kill() for client in clients.values()])
    limit.start()
    try:
        for name, client in clients.items():
            assert client.stdout is not None
            for line in client.stdout:
                print(f"{name}: {line}", end="", flush=True)
                if line == "watching\n":
                    break
            else:
                raise SystemExit(f"{name} has failed")
        os.kill(child_of(up, "--node-name=m1"), signal.SIGKILL)
        for name, client in clients.items():
            output, _ = client.communicate()
            print("".join(f"{name}: {line}\n" for line in output.splitlines()), end="", flush=True)
            if client.returncode:
                raise SystemExit(f"{name} has failed")
    finally:
        limit.cancel()
        for client in clients.values():
            client.kill()
            client.wait()


def main() -> None:
    folder, ports = Path(tempfile.mkdtemp(prefix="forestay-clients.")), free_ports()
    flags = ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--runtime=fake", "--proxy-mode=recording"]
    flags += ["--masters=3", "--node-name=n1", "--compaction-seconds=2", f"--data-dir={folder}/data"]
    flags += [f"--{name}-port={port}" for name, port in zip(PORTS, ports, strict=False)]
    with open(folder / "log", "w") as log:
        server = subprocess.Popen([programs / "forestay", "up", *flags], stdout=log, stderr=log)
    is_well = False
    try:
        environment = prepare(folder, ports)
        try_examples(folder / "data" / "admin.kubeconfig")
        try_clients(server.pid, environment)
        is_well = True
    finally:
        server.terminate()
        try:
            server.wait(30)
        except subprocess.TimeoutExpired:
            server.kill()
            server.wait()
        if is_well:
            shutil.rmtree(folder)
        else:
            print(f"the cluster's log: {folder}/log", file=sys.stderr)


main()
