"""Lists and watches pods with the package and with Kubernetes' Python client, and compares the times.

usage: benchmark.py [PODS]
"""

import itertools
import statistics
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import kubernetes
from forestay import Client, Sandbox
from forestay.core.v1 import Pod

Read = Callable[[], Iterable[Any]]

ROUNDS = 3
SHARE_MAX = 0.2


def pod(number: int) -> Pod:
    container = {
        "name": "web",
        "image": "web:1",
        "ports": [{"container_port": 80}],
        "env": [{"name": "MODE", "value": "production"}],
        "resources": {"requests": {"cpu": {"string": "10m"}, "memory": {"string": "16Mi"}}},
    }
    # No scheduler has this name, so the pods do not change during the measurement.
    spec = {"scheduler_name": "none", "containers": [container]}
    return Pod(metadata={"name": f"web-{number}", "labels": {"app": "web"}}, spec=spec)


def measure(name: str, read: Read, count: int) -> float:
    """Prints the median elapsed time and client CPU time, and returns the former."""
    elapsed, cpu = [], []
    for _ in range(ROUNDS):
        start, start_cpu = time.perf_counter(), time.process_time()
        images = {pod.metadata.name: pod.spec.containers[0].image for pod in itertools.islice(read(), count)}
        assert len(images) == count, name
        elapsed.append(time.perf_counter() - start)
        cpu.append(time.process_time() - start_cpu)
    print(f"{name}: {statistics.median(elapsed):.2f} s, client CPU {statistics.median(cpu):.2f} s", flush=True)
    return statistics.median(elapsed)


def compare(client: Client, kubeconfig: str, count: int) -> None:
    core = kubernetes.client.CoreV1Api(kubernetes.config.new_client_from_config(kubeconfig))
    cases: dict[str, tuple[Read, Read]] = {
        "list": (lambda: client.list(Pod), lambda: core.list_namespaced_pod("default").items),
        "watch": (
            lambda: (event.object for event in client.watch(Pod)),
            lambda: (event["object"] for event in kubernetes.watch.Watch().stream(core.list_namespaced_pod, "default")),
        ),
    }
    for verb, (package, reference) in cases.items():
        share = measure(f"{verb}, forestay", package, count) / measure(f"{verb}, kubernetes", reference, count)
        assert share <= SHARE_MAX, f"{verb} took {share:.0%} of the time of Kubernetes' client"


def main() -> None:
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 10_000
    with Sandbox() as sandbox, Client.from_kubeconfig(sandbox.kubeconfig) as client:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(client.create, map(pod, range(count))))
        compare(client, sandbox.kubeconfig, count)


if __name__ == "__main__":
    main()
