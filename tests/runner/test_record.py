"""Tests --record. Each call has an empty target directory, as on another machine."""

import shutil
import subprocess

from table import parse
from test_runner import BUILD, HERE, Repository, job


class Records(Repository):
    def setUp(self) -> None:
        super().setUp()
        self.table(
            job("unit"),
            job("make", level="release", **BUILD),
            job("store", level="release", paths='["store"]', after='["make"]'),
            job("proxy", "echo $PROPTEST_RNG_SEED >../seed; test ! -e broken", "release", paths='["proxy"]'),
        )
        (self.root / "tests/results").mkdir()
        self.commit("first")

    def git(self, *arguments: str) -> str:
        identity = ["-c", "user.name=Test", "-c", "user.email=test@example.test", "-c", "commit.gpgsign=false"]
        return subprocess.check_output(["git", *identity, *arguments], cwd=self.root, text=True).strip()

    def commit(self, name: str, text: str = "changed") -> None:
        (self.root / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--message", name)

    def record(self, *arguments: str, **variables: str) -> tuple[int, list[str]]:
        outcome = self.call("release", "--record", *arguments, **variables)
        shutil.rmtree(self.outer / "results", ignore_errors=True)
        return outcome

    def test_a_fix_repeats_the_failed_job_with_its_seed_the_default_level_and_its_component(self) -> None:
        self.commit("broken")
        self.assertEqual(self.record(), (1, ["unit", "make", "store", "proxy"]))
        seed = (self.outer / "seed").read_text()
        (self.root / "broken").unlink()
        self.commit("fix")
        self.assertEqual(self.record(), (0, ["proxy", "unit"]))
        self.assertEqual((self.outer / "seed").read_text(), seed)
        self.commit("store.rs")
        self.assertEqual(self.record("--status")[0], 1)
        self.assertIn("2 outdated", self.output)
        self.assertEqual(self.record(), (0, ["unit", "make", "store"]))
        self.commit("tests/jobs.toml", (self.root / "tests/jobs.toml").read_text().replace("broken", "other"))
        self.assertEqual(self.record(), (0, ["unit", "proxy"]))

    def test_results_outlast_a_rebase_and_name_both_hashes(self) -> None:
        self.record()
        tested = self.git("rev-parse", "--short=8", "HEAD")
        self.git("add", "--all")
        self.git("commit", "--amend", "--no-edit")
        self.assertNotIn(str(self.outer), self.git("show"))
        self.assertEqual(self.record(), (0, []))
        self.record("--report")
        self.assertIn(f"{tested} (rebased as {self.git('rev-parse', '--short=8', 'HEAD')})", self.output)

    def test_signing_and_continuous_integration_ignore_the_record(self) -> None:
        self.commit("tests/results/impossible.toml", "proxy = 'no IPVS'")
        self.assertEqual(self.record(), (0, ["unit", "make", "store"]))
        self.assertEqual(self.record("--status")[0], 0)
        self.assertEqual(self.record(CI="true"), (1, []))
        shutil.copytree(self.root / "tests/results", self.outer / "results")
        self.assertEqual(self.call("release", "--status")[0], 1)
        self.assertEqual(self.call("release", CI="true"), (0, ["unit", "make", "store", "proxy"]))

    def test_an_impossible_job_runs_if_named_and_its_failure_stays_visible(self) -> None:
        self.commit("broken")
        self.commit("tests/results/impossible.toml", "proxy = 'no IPVS'")
        self.assertEqual(self.call("proxy", "--record"), (1, ["proxy"]))
        self.record("--report")
        self.assertIn("`proxy` (impossible): no IPVS; the last attempt failed", self.output)

    def test_invalid_lists_other_builds_and_uncommitted_changes_are_rejected(self) -> None:
        self.assertEqual(self.record(PROGRAMS="/elsewhere"), (1, []))
        (self.root / "first").write_text("uncommitted")
        self.assertEqual(self.record(), (1, []))
        for text in "typo = 'reason'", "proxy = ''", "proxy":
            self.commit("tests/results/impossible.toml", text)
            self.assertEqual(self.record(), (1, []))
            self.assertRegex(self.output, "^error: tests/results/impossible.toml")

    def test_every_path_of_the_real_table_matches_a_file(self) -> None:
        table = parse((HERE.parent / "jobs.toml").read_text())
        paths = {path for one in table.jobs.values() for path in one.paths}
        self.assertEqual([path for path in paths if not any(HERE.parents[1].glob(f"{path}*"))], [])
