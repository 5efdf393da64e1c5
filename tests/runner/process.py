"""One running job."""

import os
import secrets
import shlex
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import checkout
from results import Result, judge, read_cases
from table import Job, Table

CLEANUP_SECONDS = 45


class Process:
    def __init__(self, table: Table, job: Job, logs: Path, failed_seed: str) -> None:
        self.table, self.job = table, job
        self.log = logs / f"{job.name.replace(':', '-')}.log"
        self.junit = self.log.with_suffix(".xml")
        environment = {**os.environ, **checkout.variables(table, job), "JUNIT_FILE": str(self.junit)}
        if job.level == "release" and not job.prepares:
            # A job that failed keeps its seed, because another seed could hide the failure.
            environment.setdefault("PROPTEST_RNG_SEED", failed_seed or str(secrets.randbelow(2**31)))
        self.seed = environment.get("PROPTEST_RNG_SEED", "")
        script = job.run
        if job.tests:
            script += f"\nrun_tests {job.nextest} -E {shlex.quote(table.test_filter(job))}"
        self.start = time.monotonic()
        with self.log.open("w") as log:
            self.child = subprocess.Popen(
                checkout.shell(script), env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def seconds(self) -> float:
        return time.monotonic() - self.start

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def stop(self) -> None:
        """Lets the job's processes clean up, and then kills what remains."""
        deadline = time.monotonic() + CLEANUP_SECONDS
        with suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGTERM)
            while time.monotonic() < deadline:
                self.child.poll()
                os.killpg(self.child.pid, 0)
                time.sleep(0.1)
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()

    def result(self, verdict: tuple[str, Sequence[str]] | None = None) -> Result:
        cases = read_cases(self.junit)
        outcome, reasons = verdict or judge(self.child.returncode, self.output(), cases)
        return Result(
            job=self.job.name,
            outcome=outcome,
            reasons=reasons,
            key=checkout.key(self.table, self.job),
            seconds=round(self.seconds(), 1),
            ended=time.time(),
            tests=len(cases),
            seed=self.seed,
            commit=checkout.commit(),
            cpu=checkout.cpu(),
            log=str(self.log),
        )
