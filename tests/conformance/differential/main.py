"""The commands: record, replay and show."""
import argparse
import concurrent.futures
import contextlib
import functools
import json
import multiprocessing
import os
import pathlib
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TypeVar

import answers
import brief
import compare
import generate
import known
import report
import servers
import suites
from client import Client, Endpoint, Failure, read_kubeconfig
from steps import Session, expand, is_dry_run
from suites import Recorder, Recording, Suite

WORKERS = 3
SHARED_PORT = 6443
Result = TypeVar("Result")


@dataclass
class Replayed:
    requests: int = 0
    findings: list[report.Finding] = field(default_factory=list)
    # The places of the known differences that occurred.
    known: set[str] = field(default_factory=set)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/conformance/differential/run", description="See README.md in its directory.")
    commands = parser.add_subparsers(required=True)
    recording = commands.add_parser("record", help="store Kubernetes' answers")
    recording.add_argument("--kube-apiserver", type=pathlib.Path, metavar="PATH")
    recording.add_argument("--etcd", type=pathlib.Path, metavar="PATH")
    recording.add_argument("--kubeconfig", type=pathlib.Path, metavar="FILE", help="of a new cluster: objects stay in it")
    replaying = commands.add_parser("replay", help="compare Forestay's answers with the stored ones")
    binaries = os.environ.get("FORESTAY_BIN") or suites.HERE.parents[2] / "bin"
    replaying.add_argument("--bin", type=pathlib.Path, default=binaries, metavar="DIR")
    replaying.add_argument("--brief", action="store_true", help="of the generated cases, one for each answer")
    replaying.add_argument("--full", action="store_true", help="print each case with its request and both answers")
    replaying.add_argument("--reports", type=pathlib.Path, metavar="DIR", help="write a report for each suite, and print none")
    showing = commands.add_parser("show", help="print stored requests and answers")
    for command, function in ((recording, record), (replaying, replay), (showing, show)):
        command.add_argument("suites", nargs="*", metavar="SUITE")
        command.set_defaults(function=function)
    for command in (replaying, showing):
        command.add_argument("--only", default="", metavar="REGEX", help="the cases whose names match")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        return int(arguments.function(arguments))
    except Failure as failure:
        print(f"error: {failure}", file=sys.stderr)
        return 2


def record(arguments: argparse.Namespace) -> int:
    server: servers.Server | Endpoint
    if arguments.kubeconfig:
        server = read_kubeconfig(arguments.kubeconfig)
    elif arguments.kube_apiserver and arguments.etcd:
        servers.enter_network_namespace()
        server = servers.Kubernetes(arguments.kube_apiserver, arguments.etcd)
    else:
        raise Failure("give --kube-apiserver and --etcd, or --kubeconfig")
    status = 0
    for suite, result in run_all(server, suites.load(arguments.suites), record_suite):
        print(f"{suite.name}: {result}", flush=True)
        status |= isinstance(result, Failure)
    return status


def record_suite(suite: Suite, client: Client) -> str:
    if suite.seeds:
        recording = generate.record(suite, client)
    else:
        values = expand(suite.scenario.get("values", {}), {"ns": suite.namespace})
        recorder = Recorder(suite, Session(client, suite.namespace, values))
        for step in suite.steps():
            recorder.record(step)
        recording = recorder.recording
    recording.store(suite)
    refused = sum(answer.get("code", 0) >= 400 for _, answer in recording.cases)
    return f"{len(recording.cases)} requests, {refused} of them refused"


def replay(arguments: argparse.Namespace) -> int:
    servers.enter_network_namespace()
    began, entries, total, problems = time.monotonic(), known.load(), Replayed(), []
    work = functools.partial(replay_suite, re.compile(arguments.only), arguments.brief, entries)
    render = report.in_full if arguments.full else report.grouped
    for suite, result in run_all(servers.Forestay(arguments.bin), suites.load(arguments.suites), work):
        if isinstance(result, Failure):
            problems.append(f"{suite.name}: {result}")
            continue
        total = Replayed(total.requests + result.requests, total.findings + result.findings, total.known | result.known)
        if arguments.reports:
            arguments.reports.mkdir(parents=True, exist_ok=True)
            (arguments.reports / f"{suite.name}.txt").write_text(render(result.findings))
    if not arguments.reports:
        print(render(sorted(total.findings, key=lambda finding: finding.suite)), end="")
    if not (arguments.suites or arguments.only or arguments.brief):
        problems += [f"{entry.place}: no such difference" for entry in entries if entry.place not in total.known]
    problems += [f"{entry.place}: differences.md has no row `{entry.id}`" for entry in known.without_reason(entries)]
    for problem in problems:
        print(f"error: {problem}")
    cases = len({(finding.suite, finding.case) for finding in total.findings})
    print(f"{total.requests} requests in {time.monotonic() - began:.0f} s, {cases} with a difference that is not known")
    return 1 if cases or problems else 0


def replay_suite(only: re.Pattern[str], is_brief: bool, entries: list[known.Known], suite: Suite, client: Client) -> Replayed:
    recording, result = Recording.load(suite), Replayed()
    session = Session(client, suite.namespace, recording.values)
    for step, expected in brief.choose(recording.cases) if is_brief and suite.seeds else recording.cases:
        is_wanted = only.search(step["name"])
        if not is_wanted and is_dry_run(step):
            continue
        request, response = session.send(step)
        result.requests += 1
        actual = answers.reduce(expand(step, session.values), response)
        for difference in compare.differences(expected, actual) if is_wanted else ():
            finding = report.Finding(suite.name, step["name"], difference, request, expected, actual)
            line = finding.line()
            if places := {entry.place for entry in entries if entry.pattern.search(line)}:
                result.known |= places
            else:
                result.findings.append(finding)
    return result


def show(arguments: argparse.Namespace) -> int:
    for suite in suites.load(arguments.suites):
        for step, answer in Recording.load(suite).cases:
            if re.search(arguments.only, step["name"]):
                print(f"{suite.name} | {step['name']}\n  {json.dumps(step)}\n  {json.dumps(answer)}")
    return 0


def run_all(
    server: servers.Server | Endpoint, chosen: list[Suite], work: Callable[[Suite, Client], Result]
) -> Iterator[tuple[Suite, Result | Failure]]:
    """Does the work for each suite, in several processes."""
    with contextlib.ExitStack() as stack:
        shared = server
        if not isinstance(server, Endpoint) and not all(suite.is_alone for suite in chosen):
            shared = stack.enter_context(servers.start(server, SHARED_PORT))
        pool = concurrent.futures.ProcessPoolExecutor(WORKERS, multiprocessing.get_context("fork"))
        stack.callback(pool.shutdown, cancel_futures=True)
        results = {}
        longest_first = sorted(chosen, key=lambda suite: -suite.file.stat().st_size if suite.file.exists() else 0)
        for suite in longest_first:
            port = 7000 + 4 * chosen.index(suite)
            results[pool.submit(run_one, server if suite.is_alone else shared, port, suite, work)] = suite
        for result in concurrent.futures.as_completed(results):
            yield results[result], result.result()


def run_one(
    server: servers.Server | Endpoint, port: int, suite: Suite, work: Callable[[Suite, Client], Result]
) -> Result | Failure:
    try:
        if isinstance(server, Endpoint):
            return work(suite, Client(server))
        service_cidr = suite.scenario.get("serviceCIDR", servers.SERVICE_CIDR)
        with servers.start(server, port, service_cidr, suite.has_controllers) as endpoint:
            return work(suite, Client(endpoint))
    except Failure as failure:
        return failure
