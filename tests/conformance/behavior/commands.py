"""Records what Kubernetes does with generated cases, and compares Forestay with the recording. See README.md."""

import argparse
import json
import lzma
import re
import shutil
import sys
from dataclasses import asdict
from functools import partial
from pathlib import Path

import clusters
import comparison
import grammar
import known
from grammar import Case

HERE = Path(__file__).parent
PROGRAMS = ["containerd", "etcd-3.5", "kubelet", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"]


def read(file: Path) -> list[Case]:
    if not file.exists():
        sys.exit(f"{file} does not exist; create it with `record`")
    return [Case(**case) for case in json.loads(lzma.decompress(file.read_bytes()))]


def select(cases: list[Case], pattern: str) -> list[Case]:
    return [case for case in cases if re.search(pattern, case.name)] or sys.exit(f"no case matches --only {pattern!r}")


def record(flags: argparse.Namespace) -> None:
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        sys.exit(f"cannot start Kubernetes without {', '.join(missing)}; install them with `tests/run tools`")
    cases = select(grammar.cases(flags.seed, flags.pods, flags.sequences), flags.only)
    with clusters.running(clusters.Kubernetes) as cluster:
        comparison.run(cluster, cases, comparison.record, flags.parallel)
    kept = read(flags.file) if flags.only and flags.file.exists() else []
    merged = {case.name: asdict(case) for case in kept + cases}
    flags.file.write_bytes(lzma.compress(json.dumps(list(merged.values())).encode()))
    print(f"Recorded {len(cases)} cases in {flags.file}")


def replay(flags: argparse.Namespace) -> None:
    cases, entries = select(read(flags.file), flags.only), known.load(HERE)
    for entry in known.without_reason(entries):
        if entry.id not in ("older-reference", "timing"):
            sys.exit(f"{entry.place}: add a row with the ID `{entry.id}` to {known.PAGE}")
    with clusters.running(clusters.Forestay) as cluster:
        passed = comparison.run(cluster, cases, partial(comparison.compare, entries, flags.timeout), flags.parallel)
    print(f"{passed} passed, {len(cases) - passed} failed")
    sys.exit(passed != len(cases))


def show(flags: argparse.Namespace) -> None:
    for case in select(read(flags.file), flags.only):
        for index, (step, before, after) in enumerate(zip(case.steps, [[], *case.answers], case.answers, strict=False)):
            print(f"{case.name} step {index}: {json.dumps(step)}")
            for line in sorted(set(before) ^ set(after)):
                print(f"    {'+' if line in after else '-'} {line}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    commands = parser.add_subparsers(required=True)
    for function in [record, replay, show]:
        command = commands.add_parser(function.__name__)
        command.set_defaults(function=function)
        command.add_argument("--file", type=Path, default=HERE / "kubernetes.json.xz", help="the recording")
        command.add_argument("--only", default="", metavar="REGEX", help="select cases by name")
        if function is not show:
            command.add_argument("--parallel", type=int, default=24, help="number of cases at a time")
        if function is replay:
            command.add_argument("--timeout", type=float, default=90, help="seconds to wait for agreement after each step")
        if function is record:
            command.add_argument("--seed", type=int, default=3000, help="seed of the first case")
            command.add_argument("--pods", type=int, default=300)
            command.add_argument("--sequences", type=int, default=100)
    flags = parser.parse_args()
    flags.function(flags)


if __name__ == "__main__":
    main()
