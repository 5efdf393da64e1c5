"""Usage: tests/applications/cluster COMMAND

  up DIRECTORY [FLAG]...       Start a cluster in a new directory, with these flags of `forestay up`
  exec DIRECTORY COMMAND...    Run a command inside the cluster's namespaces, with KUBECONFIG and PATH set
  restart DIRECTORY [FLAG]...  Restart Forestay with the current binaries; pods keep running
  down DIRECTORY               Remove the cluster and its directory
  run COMMAND...               Run a command inside a temporary cluster, or inside the current one under `exec`
"""

import os
import subprocess
import sys
from pathlib import Path

from .cluster import Cluster
from .machine import INSIDE


def execute(cluster: Cluster, argv: list[str]) -> int:
    return subprocess.call(cluster.command(argv), env=cluster.environment() | {"FORESTAY_BIN": str(cluster.binaries)})


def existing(directory: str) -> Cluster:
    cluster = Cluster(Path(directory))
    if not (cluster.directory / "cgroup").is_file() or not cluster.cgroup.startswith("forestay-app-"):
        raise RuntimeError(f"{directory} was not created by `cluster up`")
    return cluster


def main(arguments: list[str]) -> int:
    match arguments:
        case ["up", directory, *flags]:
            cluster = Cluster(Path(directory))
            cluster.create()
            try:
                cluster.set_up(*flags)
            except BaseException:
                cluster.remove()
                raise
            print(f"The cluster is ready. Its log is {cluster.log}")
        case ["exec", directory, *argv] if argv:
            return execute(existing(directory), argv)
        case ["restart", directory, *flags]:
            existing(directory).restart(*flags)
        case ["down", directory]:
            if INSIDE in os.environ:
                raise RuntimeError("run `cluster down` outside of `cluster exec`")
            existing(directory).remove()
        case ["run", *argv] if argv:
            if INSIDE in os.environ:
                return execute(Cluster.current(), argv)
            with Cluster.temporary() as cluster:
                return execute(cluster, argv)
        case _:
            print(__doc__, end="")
            return 0 if arguments == ["--help"] else 2
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except (AssertionError, OSError, RuntimeError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
