"""Runs many cases at once, to record Kubernetes' answers or to compare Forestay's with them."""

import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import facts
from clusters import Subject
from grammar import Case
from known import Known
from mirror import Mirror
from player import Player

POLL_SECONDS = 0.5
QUIET_SECONDS = 6
TRANSITION_SECONDS = 60
# Forestay must still agree after this time, so that a wrong reaction to a step is not missed.
AGREEMENT_SECONDS = 1
# cgroup v2 has weights in place of shares, and runtimes convert them differently.
HAS_CPU_SHARES = Path("/sys/fs/cgroup/cpu/cpu.shares").exists()

# Waits for the effects of the step with this index, and returns the problems.
Check = Callable[[Player, int], list[str]]


def record(player: Player, index: int) -> list[str]:
    seen: list[str] = []
    changed = time.monotonic()
    expects_exit = "logs" in player.case.observe
    quiet = player.case.steps[index].get("quiet", QUIET_SECONDS)
    needed = quiet
    while time.monotonic() - changed < needed:
        time.sleep(2 * POLL_SECONDS)
        needed = TRANSITION_SECONDS if facts.is_in_transition(player.objects(), expects_exit) else quiet
        if (current := player.observe()) != seen:
            seen, changed = current, time.monotonic()
    player.case.answers.append(seen)
    return []


def differences(case: Case, expected: list[str], actual: list[str], known: list[Known]) -> list[str]:
    lines = [
        f"{case.name} | {'Kubernetes' if line in expected else 'Forestay'}: {line}"
        for line in sorted(set(expected) ^ set(actual))
        if HAS_CPU_SHARES or not line.startswith("sees cpu shares")
    ]
    return [line for line in lines if not any(entry.pattern.search(line) for entry in known)]


def compare(known: list[Known], timeout: float, player: Player, index: int) -> list[str]:
    case, agreed = player.case, 0.0
    deadline = time.monotonic() + timeout + case.steps[index].get("quiet", 0)
    while agreed <= AGREEMENT_SECONDS:
        time.sleep(POLL_SECONDS)
        found = differences(case, case.answers[index], player.observe(), known)
        agreed = 0 if found else agreed + POLL_SECONDS
        if found and time.monotonic() > deadline:
            return [f"{case.name} differs after step {index}: {json.dumps(case.steps[index]):.200}", *found]
    return []


def play(mirror: Mirror, check: Check, restart: threading.Barrier, case: Case) -> bool:
    problems: list[str] = []
    with mirror.cluster.network():
        player = Player(mirror, case)
        player.open()
        for index, step in enumerate(case.steps):
            if "restart" in step:
                restart.wait()
            player.perform(step)
            problems += [line for line in check(player, index) if line not in problems]
        player.close()
    if problems:
        print("\n    ".join(problems), flush=True)
    return not problems


def run(cluster: Subject, cases: list[Case], check: Check, parallel: int) -> int:
    """Returns the number of cases that passed. Those that restart the node run first, and share the restart."""
    mirror, passed = Mirror(cluster), 0
    try:
        # The load of the short-lived pods would delay the effects of other cases beyond their quiet periods.
        for restart, is_pod in [("machine", False), ("kubelet", False), ("", False), ("", True)]:
            if group := [case for case in cases if (case.restart, "logs" in case.observe) == (restart, is_pod)]:
                barrier = threading.Barrier(len(group), partial(cluster.restart_node, restart == "machine"), timeout=600)
                with ThreadPoolExecutor(len(group) if restart else parallel) as pool:
                    passed += sum(pool.map(partial(play, mirror, check, barrier), group))
    finally:
        mirror.stopped.set()
    return passed
