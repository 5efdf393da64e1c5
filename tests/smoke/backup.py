"""A backup of a running cluster restores its objects, Secrets and credentials after the data directory is lost."""

import json
import shutil

from loopback import Server, testbed


def objects(server: Server) -> list[tuple[object, ...]]:
    names = ["configmap/settings", "secret/login", "deployment/hello", "service/hello"]
    items = json.loads(server.stay("get", *names, "-o", "json"))["items"]
    assert len(items) == len(names), items
    return [(item["metadata"]["uid"], item.get("spec"), item.get("data")) for item in items]


with testbed() as bed:
    server = Server(bed, "n1")
    server.start("up")
    server.wait_for_api()
    server.stay("create", "configmap", "settings", "--from-literal=color=blue")
    server.stay("create", "secret", "generic", "login", "--from-literal=password=example")
    server.roll_out("hello:1")
    expected = objects(server)
    print(server.forestay("backup", "--to", bed.directory / "backup"))
    server.stay("delete", "secret/login")
    server.stay("create", "configmap", "later")

    server.kill()
    # The client keeps its credentials from before the loss.
    server.kubeconfig = server.kubeconfig.rename(bed.directory / "kubeconfig")
    shutil.rmtree(server.data_dir)
    print(server.forestay("restore", "--from", bed.directory / "backup"))
    server.start("up")
    server.wait_for_api()

    restored = objects(server)
    assert restored == expected, f"expected {expected}, but the restored cluster has {restored}"
    assert not server.stay("get", "configmap/later", "--ignore-not-found", "-o", "name"), "a write after the backup was restored"
    server.roll_out("hello:2")
