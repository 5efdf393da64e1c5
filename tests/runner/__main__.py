"""Runs the jobs of tests/jobs.toml. CONTRIBUTING.md describes the levels."""

import argparse
import math
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import checkout
import plan
import record
import report
import results
from record import Record
from results import FAILED, IMPOSSIBLE, PASSED, SKIPPED, Result
from schedule import Schedule
from table import MAX_MINUTES, Job, Table, UsageError, parse


def parse_shard(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError("expected I/N with I from 1 to N, such as 1/4")
    return int(match[1]), int(match[2])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tests/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="default, full, release, a job or a selection")
    parser.add_argument(
        "--minutes",
        type=float,
        default=math.inf,
        help=f"begin with the jobs that recent commits affect, start none after this time, and stop all {MAX_MINUTES} minutes "
        "later; the default level always runs",
    )
    parser.add_argument("--slowness", type=int, choices=range(1, 10), default=1, metavar="N", help="multiply each job's limit")
    parser.add_argument("--shard", type=parse_shard, default=(1, 1), metavar="I/N", help="run one of N parts of the selection")
    parser.add_argument("--resume", action="store_true", help="omit jobs that passed with the same inputs; implied by release")
    parser.add_argument(
        "--record",
        action="store_true",
        help=f"keep the results in {checkout.RECORD}, and omit jobs that are impossible, or passed there and whose paths are "
        "unchanged; also applies to --status and --report",
    )
    parser.add_argument("--prebuilt", action="store_true", help="use the files of --artifacts instead of building them")
    queries = parser.add_argument_group("instead of running").add_mutually_exclusive_group()
    queries.add_argument("--list", action="store_true", help="list the selected jobs")
    queries.add_argument("--status", action="store_true", help="succeed if every job has passed with the present inputs")
    queries.add_argument("--report", action="store_true", help="print those results as Markdown")
    queries.add_argument("--slowest", action="store_true", help="list the slowest tests of each job's last run")
    queries.add_argument("--artifacts", action="store_true", help="list the built files that the jobs need")
    return parser.parse_intermixed_args()


def choose(table: Table, arguments: argparse.Namespace) -> list[Job]:
    commits = checkout.recent_commits() if arguments.minutes < math.inf else []
    jobs = [job for name in arguments.names or ["default"] for job in plan.affected_first(plan.select(table, name), commits)]
    return plan.shard(table, plan.unique(jobs), *arguments.shard)


def find_skipped(table: Table, jobs: Sequence[Job]) -> dict[str, Result]:
    skipped = {}
    for job in jobs:
        needs = (need for step in [job, *table.prerequisites(job)] for need in step.needs)
        if reason := next(filter(None, (checkout.unmet(table.conditions[need]) for need in needs)), None):
            print(f"Skipping {job.name}: {reason}", flush=True)
            skipped[job.name] = Result(job.name, SKIPPED, [reason])
    return skipped


def find_settled(recorded: Record, jobs: Sequence[Job], names: Sequence[str]) -> dict[str, Result]:
    """A job that is named on the command line is tried even if it is listed as impossible."""
    settled = {}
    for job in jobs:
        result = recorded.present(job)
        if result.outcome == PASSED:
            settled[job.name] = replace(result, reasons=[f"recorded at {result.commit}"])
        elif result.outcome == IMPOSSIBLE and job.name not in names and job.row not in names:
            settled[job.name] = result
    return settled


def run(
    table: Table, jobs: Sequence[Job], history: Sequence[Result], recorded: Record | None, arguments: argparse.Namespace
) -> int:
    settled = {}
    if recorded:
        record.check_recordable(table)
        settled = find_settled(recorded, jobs, arguments.names)
    jobs = [job for job in jobs if job.name not in settled]
    skipped = find_skipped(table, jobs)
    jobs = [job for job in jobs if job.name not in skipped]
    resume = arguments.resume or "release" in arguments.names
    if resume or recorded:
        last = {result.job: result.outcome for result in (recorded.history if recorded else history)}
        jobs = sorted(jobs, key=lambda job: last.get(job.name) != FAILED)
    supplied = [job.name for job in table.jobs.values() if os.environ.get(job.provides) or (arguments.prebuilt and job.outputs)]
    schedule = Schedule(table, checkout.target() / "results", history, resume, arguments.minutes, recorded)
    finished = [*settled.values(), *schedule.run(plan.with_prerequisites(table, jobs, supplied)), *skipped.values()]
    for result in finished:
        if result.outcome == FAILED:
            lines = Path(result.log).read_text(errors="replace").splitlines()
            print(f"\n--- End of the log of {result.job}", *(line[:300] for line in lines[-60:]), sep="\n")
    print("\n" + report.summary(finished, [*history, *(recorded.history if recorded else ())]), flush=True)
    outcomes = {result.outcome for result in finished}
    if schedule.interrupted:
        return 130
    if SKIPPED in outcomes and os.environ.get("CI") == "true":
        print("error: a skipped job is a failure under CI=true; provide what it needs", file=sys.stderr)
        return 1
    return int(FAILED in outcomes)


def main() -> int:
    arguments = parse_arguments()
    table = parse(Path("tests/jobs.toml").read_text())
    table.jobs.update({name: replace(job, minutes=job.minutes * arguments.slowness) for name, job in table.jobs.items()})
    jobs = choose(table, arguments)
    history = results.load(checkout.target() / "results")
    recorded = record.load(table) if arguments.record else None
    if arguments.list:
        print(*(f"{job.name:28} {job.level}" for job in jobs), sep="\n")
    elif arguments.artifacts:
        print(*sorted({path for job in plan.with_prerequisites(table, jobs, ()) for path in checkout.artifacts(job)}), sep="\n")
    elif arguments.slowest:
        reports = {result.job: Path(result.log).with_suffix(".xml") for result in history}
        cases = [case for job in jobs if job.name in reports for case in results.read_cases(reports[job.name])]
        slowest = sorted(cases, key=lambda case: -case.seconds)[:40]
        sys.stdout.write("".join(f"{case.seconds:7.1f} s  {case.name}\n" for case in slowest))
    elif recorded and (arguments.status or arguments.report):
        present = [recorded.present(job) for job in jobs]
        print(report.markdown(present, is_recorded=True) if arguments.report else report.summary(present, recorded.history))
        return int(arguments.status and any(result.outcome not in (PASSED, IMPOSSIBLE) for result in present))
    elif arguments.status or arguments.report:
        present = [results.latest(history, job.name, checkout.key(table, job)) for job in jobs]
        print(report.markdown(present) if arguments.report else report.summary(present, history))
        return int(arguments.status and any(result.outcome != PASSED for result in present))
    else:
        return run(table, jobs, history, recorded, arguments)
    return 0


try:
    sys.exit(main())
except UsageError as error:
    sys.exit(f"error: {error}")
