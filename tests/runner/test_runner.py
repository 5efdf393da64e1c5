"""Runs the runner on small tables, in a temporary repository."""

import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import coverage_lint
import plan
import results
from table import UsageError, parse

HERE = Path(__file__).resolve().parent
SKIP = HERE.parent / "support/skips/skip"
BUILD = {"prepares": "true", "outputs": '["programs"]', "provides": '"PROGRAMS"'}


def job(name, run="true", level="default", **fields):
    extra = "".join(f"{key} = {value}\n" for key, value in fields.items())
    return f"[job.{name}]\nlevel = '{level}'\nrun = 'echo {name} >>../ran; {run}'\n{extra}"


class Repository(unittest.TestCase):
    def setUp(self):
        self.outer = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.root = self.outer / "repository"
        (self.root / "tests/support").mkdir(parents=True)
        (self.root / "tests/support/tools.sh").touch()
        subprocess.run(["git", "init", "-q", self.root], check=True)

    def table(self, *parts):
        (self.root / "tests/jobs.toml").write_text("\n".join(parts))

    def start(self, *arguments, **variables):
        (self.outer / "ran").write_text("")
        environment = {"PATH": os.environ["PATH"], "CARGO_TARGET_DIR": str(self.outer), **variables}
        command = [sys.executable, "-B", HERE, *arguments]
        return subprocess.Popen(command, cwd=self.root, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def finish(self, process):
        self.output = process.communicate(timeout=120)[0].decode()
        return process.returncode, (self.outer / "ran").read_text().split()

    def call(self, *arguments, **variables):
        return self.finish(self.start(*arguments, **variables))


class Runs(Repository):
    def test_a_failure_stops_only_the_jobs_that_depend_on_it(self):
        self.table(job("a", "echo broken; false; true"), job("b", after='["a"]'), job("c"), job("d", level="full"))
        self.assertEqual(self.call(), (1, ["a", "c"]))
        self.assertIn("broken", self.output)
        self.assertIn("Not run: b", self.output)

    def test_a_skip_is_listed_and_is_not_a_pass(self):
        self.table(job("a", f"CI= {SKIP} helm no-helm"), job("b", f"{SKIP} other-kernel elsewhere"))
        self.assertEqual(self.call()[0], 0)
        self.assertRegex(self.output, r"(?s)no-helm.*1 passed, 0 failed, 1 skipped")
        self.assertEqual(self.call("--status")[0], 1)
        self.assertEqual(self.call(CI="true")[0], 1)

    def test_nothing_is_built_for_a_job_that_cannot_run(self):
        self.table("conditions.root = 'echo not root'", job("make", **BUILD), job("a", after='["make"]', needs='["root"]'))
        self.assertEqual(self.call(), (0, []))
        self.assertIn("Skipping a: not root", self.output)

    def test_an_interrupted_release_cleans_up_and_resumes(self):
        os.mkfifo(self.outer / "started")
        wait = 'if [ -p ../started ]; then trap "rm ../started" EXIT; (echo >../started; exec tail -f /dev/null); fi'
        self.table(job("a"), job("b", wait, "release"), job("c", level="release"))
        process = self.start("release")
        (self.outer / "started").read_text()
        process.send_signal(signal.SIGINT)
        self.assertEqual(self.finish(process), (130, ["a", "b"]))
        self.assertEqual(self.call("release", "--status")[0], 1)
        self.assertEqual(self.call("release"), (0, ["b", "c"]))
        self.assertEqual(self.call("release", "--status")[0], 0)

    def test_results_depend_on_programs_and_sources_but_only_on_their_own_pages(self):
        make = job("make", "mkdir -p $PROGRAMS; echo $$ >$PROGRAMS/stay", "release", **BUILD)
        self.table(make, job("a", after='["make"]'), job("b", paths='["page.md"]'))
        self.assertEqual(self.call("release"), (0, ["make", "a", "b"]))
        for changed, again in ("page.md", ["b"]), ("../programs/stay", ["make", "a"]), ("lib.rs", ["make", "a", "b"]):
            (self.root / changed).write_text("changed")
            self.assertEqual(self.call("release", "--status")[0], 1)
            self.assertEqual(self.call("release"), (0, again))
        self.assertEqual(self.call("a", PROGRAMS="/elsewhere"), (0, ["a"]))

    def test_a_failed_job_runs_first_with_its_seed_and_the_failure_stays_visible(self):
        self.table(job("a"), job("b", "echo $PROPTEST_RNG_SEED >>../ran; test -e ../fixed", "release"))
        status, (_, seed) = self.call("b")
        self.assertEqual(status, 1)
        (self.outer / "fixed").touch()
        self.assertEqual(self.call("release"), (0, ["b", seed, "a"]))
        self.assertIn("earlier failures with the same inputs: 1", self.output)
        self.assertNotEqual(self.call("b")[1], ["b", seed])

    def test_a_job_fails_at_its_limit(self):
        self.table(job("a", "exec tail -f /dev/null", minutes=0.001), job("b"))
        self.assertEqual(self.call()[0], 1)
        self.assertIn("1 passed, 1 failed", self.output)
        self.call("a", "--slowness", "3")
        self.assertIn("0.003 minutes", self.output)

    def test_late_jobs_are_named_and_the_default_level_still_runs(self):
        self.table(job("a"), job("b", level="full", each=2))
        self.assertEqual(self.call("full", "--minutes", "0"), (0, ["a"]))
        self.assertIn("Not run: b:1 b:2", self.output)

    def test_shared_jobs_run_together(self):
        os.mkfifo(self.outer / "pipe")
        self.table(job("a", "cat ../pipe", shared="true", minutes=1), job("b", "echo >../pipe", shared="true", minutes=1))
        self.assertEqual(self.call()[0], 0)


class Decisions(unittest.TestCase):
    def test_shards_cover_each_job_once_in_any_order(self):
        table = parse(job("a", each=8))
        jobs = plan.select(table, "a")
        self.assertCountEqual(plan.shard(table, jobs, 1, 2) + plan.shard(table, jobs[::-1], 2, 2), jobs)

    def test_affected_jobs_come_first(self):
        jobs = plan.select(parse(job("a") + job("b", paths='["cli/"]') + job("c", paths='["proto/"]')), "default")
        ordered = plan.affected_first(jobs, [["cli/a", "proto/a"], ["proto/b"]])
        self.assertEqual([one.name for one in ordered], ["c", "b", "a"])

    def test_later_rows_take_tests_unless_they_repeat_them(self):
        table = parse(job("a", tests='"A"', each=2) + job("b", tests='"B"', repeats="true") + job("c", tests='"C"'))
        self.assertEqual([table.test_filter(one) for one in table.jobs.values()], ["(A) - (C)"] * 2 + ["(B) - (C)", "(C)"])

    def test_a_skip_inside_a_passed_test_is_found(self):
        output = subprocess.check_output([SKIP, "root", "not root"], text=True, env={**os.environ, "CI": ""})
        self.assertEqual(results.judge(0, "", [results.Case("mounts", 0, False, output)]), ("skipped", ["mounts: not root"]))

    def test_invalid_rows_are_rejected(self):
        for fields in {"minutes": 21}, {"after": '["b"]'}, {"needs": '["b"]'}, {"typo": 1}, {"level": "long"}:
            self.assertRaises(UsageError, parse, job("a", **fields))

    def test_the_lint_finds_tests_without_a_job_and_stale_names(self):
        table = parse("helpers = ['tests/bench/*']\n" + job("a", "tests/one", tests='"test(kept) | test(renamed)"'))
        rust = coverage_lint.check_rust(table, [("kept", True), ("orphan", False)])
        self.assertRegex("\n".join(rust), r"^.*orphan\n.*renamed.*$")
        scripts = coverage_lint.check_scripts(table, ["tests/one", "tests/two", "tests/bench/run"])
        self.assertRegex("\n".join(scripts), r"^.*tests/two.*$")

    def test_the_tier_names_of_0_4_select_jobs(self):
        table = parse((HERE.parent / "jobs.toml").read_text())
        tiers = """quick lint unit differential machines applications clients libraries console quickstart platforms installer
            cross-check vm-short vm store proxy-modes containers packages all-cases simulations properties scenarios disasters
            long build downloads"""
        for name in [*tiers.split(), *table.selections]:
            self.assertTrue(plan.select(table, name), name)
