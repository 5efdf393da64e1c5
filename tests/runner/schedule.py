"""Runs jobs in order, at most two at a time, and saves each result at once."""

import os
import signal
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import checkout
import plan
import results
from process import Process
from record import Record
from report import duration
from results import FAILED, NOT_RUN, PASSED, SKIPPED, Result
from table import MAX_MINUTES, Job, Table


@dataclass
class Schedule:
    table: Table
    directory: Path
    history: Sequence[Result]
    resume: bool
    minutes: float
    record: Record | None
    done: dict[str, Result] = field(default_factory=dict)
    running: list[Process] = field(default_factory=list)
    interrupted: bool = False
    start: float = field(default_factory=time.monotonic)
    last_message: float = 0
    name: str = field(default_factory=lambda: time.strftime("%Y%m%d-%H%M%S-") + os.urandom(3).hex())

    @property
    def logs(self) -> Path:
        return self.directory / "logs" / self.name

    def run(self, jobs: Sequence[Job]) -> list[Result]:
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            signal.signal(number, self.interrupt)
        self.logs.mkdir(parents=True)
        self.say(f"Running {len(jobs)} jobs at {checkout.commit()}; logs are in {self.logs}")
        try:
            for job in jobs:
                while not plan.can_start(self.table, job, [process.job for process in self.running]):
                    self.poll()
                self.consider(job)
            while self.running:
                self.poll()
        finally:
            for process in self.running:
                process.stop()
        self.say("Interrupted" if self.interrupted else "Finished")
        return [self.done[job.name] for job in jobs]

    def interrupt(self, *_: object) -> None:
        self.interrupted = True

    def say(self, text: str) -> None:
        self.last_message = time.monotonic()
        print(f"[{duration(self.last_message - self.start):>6}] {text}", flush=True)

    def is_late(self, job: Job, extra_minutes: float = 0) -> bool:
        return job.level != "default" and time.monotonic() - self.start >= (self.minutes + extra_minutes) * 60

    def consider(self, job: Job) -> None:
        before = [self.done[other.name] for other in self.table.prerequisites(job) if other.name in self.done]
        blocker = next((result for result in before if result.outcome != PASSED), None)
        earlier = results.latest(self.history, job.name, checkout.key(self.table, job))
        if blocker:
            outcome = SKIPPED if blocker.outcome == SKIPPED else NOT_RUN
            self.done[job.name] = Result(job.name, outcome, [f"needs {blocker.job} ({blocker.outcome})"])
        elif earlier.outcome == PASSED and self.can_reuse(job):
            self.done[job.name] = replace(earlier, reasons=["result of an earlier run"])
        elif self.interrupted or self.is_late(job):
            self.done[job.name] = Result(job.name, NOT_RUN)
        else:
            self.say(f"{job.name}: started")
            if self.record and earlier.outcome != FAILED:
                earlier = self.record.last(job)
            self.running.append(Process(self.table, job, self.logs, earlier.seed if earlier.outcome == FAILED else ""))

    def can_reuse(self, job: Job) -> bool:
        if not job.prepares:
            return self.resume and not self.record
        # Training again would produce other binaries, and so invalidate every result. Other builds are cheap to repeat.
        return job.level == "release" and bool(job.outputs) and all(path.exists() for path in checkout.outputs(job))

    def poll(self) -> None:
        time.sleep(0.05)
        is_quiet = time.monotonic() - self.last_message > 60
        for process in list(self.running):
            job = process.job
            if process.child.poll() is not None:
                self.finish(process, process.result())
            elif process.seconds() > job.minutes * 60:
                process.stop()
                self.finish(process, process.result((FAILED, [f"exceeded its limit of {job.minutes:g} minutes"])))
            elif self.interrupted or self.is_late(job, MAX_MINUTES):
                process.stop()
                self.finish(process, Result(job.name, NOT_RUN, ["stopped before it finished"]))
            elif is_quiet:
                last_line = process.output().strip().rpartition("\n")[2].strip()
                self.say(f"{job.name}: {last_line[:120] or 'running'}")

    def finish(self, process: Process, result: Result) -> None:
        self.running.remove(process)
        self.done[result.job] = result
        if result.outcome != NOT_RUN:
            results.append(self.directory / f"{self.name}.jsonl", result)
            if self.record and not process.job.prepares:
                self.record.save(f"{self.name}.jsonl", process.job, result)
        self.say(f"{result.job}: {result.outcome} ({duration(process.seconds())})")
