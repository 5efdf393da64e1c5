"""`stay why` on the cases in why_cases, and the grading itself."""

from dataclasses import replace

import pytest
from harness import Cluster, Result
from harness.why_case import CASES, Case, grade, load_cases, score
from harness.why_runner import run_cases

SAMPLE = Case("sample", "", "", "pod/db", "true", cause="No password", first_line=["password", "not set"])


@pytest.mark.parametrize(
    ("directory", "quick"),
    [
        pytest.param(".", True, id="quick"),
        pytest.param(".", False, id="others", marks=pytest.mark.long),
        pytest.param("everyday", False, id="everyday", marks=pytest.mark.long),
    ],
)
def test_why_names_the_cause(cluster: Cluster, directory: str, quick: bool) -> None:
    grades = list(run_cases(cluster, [case for case in load_cases(CASES / directory) if case.quick == quick]))
    assert grades
    if failures := [f"{each.case.name}: {each.verdict}\n{each.output}" for each in grades if not each.is_acceptable]:
        pytest.fail("\n".join([score(grades), *failures]), pytrace=False)


@pytest.mark.parametrize(
    ("code", "output", "verdict"),
    [
        (1, "PASSWORD is not set\nstay undo 170", "hit"),
        (1, "The password is wrong", "MISS"),
        (1, "The pod crashes\nPASSWORD is not set", "MISS"),
        (0, "PASSWORD is not set", "MISS; found nothing wrong"),
        (1, "PASSWORD is not set\nRun `stay undo -n shop 17`.", "hit; offered an unrelated change"),
        (101, "panicked", "MISS; exited with code 101"),
    ],
)
def test_answers_are_graded(code: int, output: str, verdict: str) -> None:
    assert grade(SAMPLE, Result(code, output, ""), "shop", {"17"}).verdict == verdict


def test_the_score_counts_false_verdicts() -> None:
    control = replace(SAMPLE, healthy=True, cause="", first_line=[])
    answers = [(SAMPLE, 0), (SAMPLE, 0), (replace(SAMPLE, warning=True), 0), (control, 0), (control, 1)]
    text = score([grade(case, Result(code, "PASSWORD is not set", ""), "shop", set()) for case, code in answers])
    assert "1 of 3 cases (33%). False all-clears: 2. False errors: 1." in text


def test_known_misses_and_controls_still_need_the_right_exit_code() -> None:
    for case, right in [(replace(SAMPLE, known_miss=True), 1), (replace(SAMPLE, healthy=True, cause="", first_line=[]), 0)]:
        assert [code for code in (0, 1) if grade(case, Result(code, "", ""), "shop", set()).is_acceptable] == [right]
