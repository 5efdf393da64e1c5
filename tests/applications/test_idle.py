"""The budgets in tests/budgets.txt for startup and for idle processes."""

import json
import re
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from statistics import median

from harness import Cluster, StartCluster, eventually

BUDGETS = Path(__file__).parents[1] / "budgets.txt"
# Startup work continues for about 20 seconds after the cluster is ready.
WARM_UP_SECONDS = 40
# Long enough to include work that is done once a minute.
WINDOW_SECONDS = 60


def check_budget(name: str, measured: float) -> None:
    (limit,) = re.findall(rf"^{re.escape(name)} (\d+)", BUDGETS.read_text(), re.MULTILINE)
    print(f"{name} {measured:.1f}")
    assert 0 < measured <= int(limit), name


def check_rate(name: str, counter: Callable[[], int], unit_seconds: int) -> None:
    """Checks the mean rate of one fixed window."""
    time.sleep(WARM_UP_SECONDS)
    counts, start = [counter()], time.monotonic()
    # Frequent samples also count threads that exit during the window.
    while time.monotonic() - start < WINDOW_SECONDS:
        time.sleep(1)
        counts.append(counter())
    print(f"samples of {name}: {counts}")
    check_budget(name, (counts[-1] - counts[0]) * unit_seconds / (time.monotonic() - start))


def test_idle_cluster_rarely_wakes_up(start_cluster: StartCluster) -> None:
    cluster = start_cluster()
    # Closes the connection to the kubelet that importing the test images has opened.
    cluster.restart()
    tasks = cluster.init / f"root/proc/{cluster.pid}/task"
    # Threads that have exited keep their last count.
    by_thread: dict[Path, int] = {}

    def wakeups() -> int:
        for thread in tasks.iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                status = (thread / "status").read_text()
                by_thread[thread] = int(re.findall(r"\nvoluntary_ctxt_switches:\s*(\d+)", status)[0])
        return sum(by_thread.values())

    check_rate("idle.wakeups_per_second", wakeups, 1)


def test_idle_node_sends_few_requests(start_cluster: StartCluster) -> None:
    cluster = start_cluster("--runtime=none", "--proxy-mode=none", "--audit-log-path=-")
    token = cluster.forestay("token", "create", "--data-dir", cluster.data_dir).out.strip()
    flags = ["--join", cluster.address, "--token", token, "--node-name=worker", "--runtime=builtin"]

    def requests() -> int:
        events = [json.loads(line) for line in re.findall(r"^\{.*\}\n", cluster.log.read_text(), re.MULTILINE)]
        users = ("system:node:worker", "system:kube-proxy")
        return len({event["auditID"] for event in events if event["user"].get("username") in users})

    with cluster.spawn("forestay", "node", "--data-dir", cluster.directory / "worker", *flags) as node:
        eventually(lambda: cluster.stay("wait", "--for=condition=Ready", "node/worker"))
        assert requests() > 0
        check_rate("idle.node.requests_per_minute", requests, 60)
        assert node.poll() is None


def count_startup_syncs(cluster: Cluster) -> int:
    marker = "ready for requests"
    with cluster.client() as machine:
        trace = cluster.directory / f"{machine.name}.trace"
        strace = f"strace -f -y -s 200 --seccomp-bpf -e trace=fsync,fdatasync,syncfs,sync,msync,write -o {trace}"
        up = f"forestay up --data-dir {cluster.directory / machine.name} --runtime=fake --proxy-mode=recording"
        with machine.spawn(*strace.split(), *up.split(), env={"FORESTAY_LOG": "warn,apiserver_verbs::tasks=debug"}):
            eventually(lambda: marker in trace.read_text())
    before = takewhile(lambda line: marker not in line, trace.read_text().splitlines())
    syncs = [line for line in before if re.match(r"\d+ +\w*sync\w*\(", line)]
    print("\n".join(syncs))
    return len(syncs)


def test_first_response_waits_for_few_syncs(cluster: Cluster) -> None:
    # Group commit makes the count depend on timing.
    check_budget("start.syncs", median(count_startup_syncs(cluster) for _ in range(5)))
