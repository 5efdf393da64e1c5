"""Decides which jobs run, and in which order."""

from collections.abc import Collection, Sequence

from table import LEVELS, Job, Table, UsageError


def select(table: Table, name: str) -> list[Job]:
    jobs = table.jobs.values()
    if name in LEVELS:
        return [job for job in jobs if not job.prepares and LEVELS.index(job.level) <= LEVELS.index(name)]
    if name in table.selections:
        return [job for member in table.selections[name] for job in select(table, member)]
    if matches := [job for job in jobs if name in (job.name, job.row)]:
        return matches
    raise UsageError(f"{name!r} is not a level, job or selection; `tests/run release --list` shows the jobs")


def unique(jobs: Sequence[Job]) -> list[Job]:
    return list({job.name: job for job in jobs}.values())


def affected_first(jobs: Sequence[Job], commits: Sequence[Sequence[str]]) -> list[Job]:
    """Sorts by the number of commits, given as their changed files, that touch a job's paths."""

    def rank(job: Job) -> int:
        return -sum(any(path.startswith(tuple(job.paths)) for path in commit) for commit in commits)

    return sorted(jobs, key=rank)


def shard(table: Table, jobs: Sequence[Job], index: int, count: int) -> list[Job]:
    """Uses the table's order, so that all machines agree whatever their history and results."""
    names = [name for name, job in table.jobs.items() if job in jobs][index - 1 :: count]
    return [job for job in jobs if job.name in names]


def with_prerequisites(table: Table, jobs: Sequence[Job], supplied: Collection[str]) -> list[Job]:
    """Puts each prerequisite before its first user, unless the caller supplies its outputs."""
    return unique([step for job in jobs for step in [*table.prerequisites(job), job] if step.name not in supplied])


def can_start(table: Table, job: Job, running: Sequence[Job]) -> bool:
    if len(running) != 1:
        return not running
    other = running[0]
    return job.shared and other.shared and not (job.compiles and other.compiles) and other not in table.prerequisites(job)
