"""Breaks applications as a directory of cases describes, and scores the answers of `stay why`."""

import argparse
import os
import shutil
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from .cluster import Cluster, Namespace
from .process import Result
from .shop import CHART
from .waiting import eventually
from .why_case import BYSTANDER, CASES, NOT_REPRODUCED, Case, Grade, grade, load_cases, score


class Trial:
    """One case in its own namespace."""

    def __init__(self, case: Case, ns: Namespace, timeout: float) -> None:
        self.case = case
        self.ns = ns
        self.timeout = timeout
        self.kubeconfig = ns.cluster.directory / "tmp" / f"{ns.name}.kubeconfig"

    def shell(self, script: str, stdin: str = "", check: bool = True) -> Result:
        functions = Path(__file__).with_name("why_functions.sh")
        env = {"KUBECONFIG": str(self.kubeconfig), "NAMESPACE": self.ns.name, "CHART": str(CHART), "BASH_ENV": str(functions)}
        return self.ns.cluster.run("bash", "-ec", script, env=env, stdin=stdin, check=check)

    def reproduce(self) -> None:
        shutil.copy(self.ns.cluster.kubeconfig, self.kubeconfig)
        self.shell('kubectl config set-context --current --namespace "$NAMESPACE"')
        self.ns.stay("create", "configmap", BYSTANDER, "--from-literal=color=red")
        if self.case.files is not None:
            self.ns.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "files"}, "data": self.case.files})
        if self.case.manifest.strip():
            self.shell("kubectl apply -f -", stdin=self.case.manifest.replace("${NAMESPACE}", self.ns.name))
        for step in self.case.steps:
            if isinstance(step, str):
                self.shell(step)
            else:
                eventually(partial(self.shell, step["until"]), self.timeout)
        self.ns.stay("patch", "configmap", BYSTANDER, "-p", '{"data": {"color": "blue"}}')
        eventually(partial(self.shell, self.case.condition), self.timeout)

    def unrelated_revisions(self) -> set[str]:
        histories = [self.ns.stay("history", name, "-o", "json") for name in [f"configmap/{BYSTANDER}", *self.case.unrelated]]
        return {str(change["revision"]) for history in histories for change in history.json()["changes"]}

    def run(self, ask: bool) -> Grade:
        try:
            self.reproduce()
            # A user asks once, shortly after the failure. Polling for the right answer would inflate the score.
            time.sleep(self.case.settle if ask else 0)
            if self.case.recheck:
                eventually(partial(self.shell, self.case.condition), self.timeout)
            if not ask:
                return Grade(self.case, "reproduced")
            answer = self.shell(f"stay why {self.case.target}", check=False)
            return grade(self.case, answer, self.ns.name, self.unrelated_revisions())
        except AssertionError as error:
            details = f"{error}\n{self.ns.summary()}\n{self.shell('logs | tail -n 40', check=False).text}"
            return Grade(self.case, details, violations=[NOT_REPRODUCED])
        finally:
            self.shell(self.case.cleanup, check=False)
            Namespace(self.ns.cluster, f"{self.ns.name}-other").delete()


def run_cases(cluster: Cluster, cases: list[Case], jobs: int = 8, timeout: float = 240, ask: bool = True) -> Iterator[Grade]:
    if any(case.needs_languages for case in cases):
        cluster.import_languages()

    def run(case: Case) -> Grade:
        with cluster.namespace() as ns:
            return Trial(case, ns, timeout).run(ask)

    with ThreadPoolExecutor(jobs) as pool:
        yield from pool.map(run, cases)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/applications/why", description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, default=CASES)
    parser.add_argument("-k", action="append", metavar="TEXT", help="only cases whose name contains this text; can be repeated")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--output", type=Path, help="directory for the answers [default: under the target directory]")
    parser.add_argument("--jobs", type=int, default=8, help="number of cases that run at once")
    parser.add_argument("--timeout", type=float, default=240, help="seconds to wait for each condition")
    mode.add_argument("--setup-only", action="store_true", help="check that the cases reproduce, without running `stay why`")
    args = parser.parse_args()
    try:
        cases = [case for case in load_cases(args.directory) if any(text in case.name for text in args.k or [""])]
    except ValueError as error:
        parser.error(str(error))
    if not cases:
        parser.error(f"no matching cases in {args.directory}")
    if args.setup_only:
        failures = 0
        for each in run_cases(Cluster.current(), cases, args.jobs, args.timeout, ask=False):
            print(f"{each.case.name}: {each.output}", flush=True)
            failures += bool(each.violations)
        print(f"\nReproduced {len(cases) - failures} of {len(cases)} cases.")
        return 1 if failures else 0
    output = args.output or Path(os.environ["CARGO_TARGET_DIR"], "applications/answers", args.directory.resolve().name)
    output.mkdir(parents=True, exist_ok=True)
    grades = []
    for each in run_cases(Cluster.current(), cases, args.jobs, args.timeout):
        grades.append(each)
        print(f"{each.case.name}: {each.verdict}\n   ", each.output.partition("\n")[0], flush=True)
        (output / f"{each.case.name}.txt").write_text(f"Cause: {each.case.cause}\nVerdict: {each.verdict}\n\n{each.output}")
    print(f"\nThe answers are in {output}\n{score(grades)}")
    return 0 if all(each.is_acceptable for each in grades) else 1


if __name__ == "__main__":
    sys.exit(main())
