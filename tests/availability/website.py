"""The cluster of the high availability guide, with the application of site.yaml."""

import http.client
import io
import json
import os
import re
import shlex
import tarfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, TypeVar

from client import Client, Score, score
from harness import eventually
from machines import HERE, Machine, ip

T = TypeVar("T")
GUIDE = HERE / "../../docs/operate/high-availability.md"
VIRTUAL_ADDRESS = "10.0.0.10"
WORKLOADS = ("web", "solo", "ledger")


def write_images(path: Path, *tags: str) -> None:
    """Copies images from the archive of the application tests."""
    with tarfile.open(os.environ["APPLICATIONS_IMAGES"]) as source, tarfile.open(path, "w") as target:
        manifest = source.extractfile("manifest.json")
        assert manifest
        images = [image for image in json.load(manifest) if image["RepoTags"][0] in tags]
        for blob in sorted({blob for image in images for blob in [image["Config"], *image["Layers"]]}):
            target.addfile(source.getmember(blob), source.extractfile(blob))
        entry, content = tarfile.TarInfo("manifest.json"), json.dumps(images).encode()
        entry.size = len(content)
        target.addfile(entry, io.BytesIO(content))


class Site:
    client: Client

    def __init__(self, machines: list[Machine]) -> None:
        self.machines = {machine.name: machine for machine in machines}
        self.slowness = machines[0].slowness
        # Where the operator types commands.
        self.desk = machines[0]

    def until(self, condition: Callable[[], T | None]) -> T:
        return eventually(condition, timeout=120 * self.slowness)

    def follow(self, section: str, subject: Machine | None = None) -> None:
        """Runs a section of the guide. With a subject, that machine takes the place of m3, and the desk that of m1."""
        text = GUIDE.read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
        if subject:
            names = {"m3": subject.name, "m1": self.desk.name, "10.0.0.1": self.desk.address}
            text = re.sub(r"\b(m3|m1|10\.0\.0\.1)\b", lambda match: names[match[0]], text)
        commands = re.findall(r"^    (m\d)# (.*)", text, re.M)
        assert commands, f"the section {section} has no commands"
        printed: list[str] = []
        for name, line in commands:
            machine = self.machines[name]
            if line == "systemctl reboot":
                machine.reboot()
            elif line.endswith("--print-join-command"):
                printed = machine.run(line).out.split()
            elif line.endswith("TOKEN"):
                assert line.split()[1:-1] == printed[1:-1], f"the guide differs from the printed command {printed}"
                machine.run(line.replace("TOKEN", printed[-1]))
            else:
                machine.run(line)

    def start(self) -> None:
        """Publishes the application on one machine."""
        self.desk.power_on()
        self.follow("Start with one machine")
        self.publish()

    def publish(self) -> None:
        self.until(lambda: self.desk.run("stay image import images.tar"))
        self.apply((HERE / "site.yaml").read_text())
        for target in ("deployment/web", "deployment/solo", "service/ledger"):
            self.desk.run(f"stay expose {target} --host {target.split('/')[1]}.internal")
        authority = self.get("configmap forestay-local-ca -n kube-public")["data"]["ca.crt"]
        self.client = Client(self.desk.address, authority, self.slowness)

    def grow(self) -> None:
        for machine in self.others(self.desk):
            machine.power_on()
        self.follow("Add two machines")
        self.follow("Give the cluster one address")
        self.until(lambda: self.client.fetch("web", address=VIRTUAL_ADDRESS))
        self.client.address = VIRTUAL_ADDRESS
        self.follow("Run several replicas")
        self.settle()

    def apply(self, manifest: str) -> None:
        self.desk.run(f"printf %s {shlex.quote(manifest)} | stay apply -f -")

    def get(self, what: str) -> Any:
        return self.until(lambda: self.desk.run(f"stay get {what} -o json")).json()

    def containers(self) -> set[str]:
        return {
            status.get("containerID")
            for pod in self.get("pods")["items"]
            for status in pod["status"].get("containerStatuses", [])
        }

    def nodes_of(self, workload: str) -> list[str]:
        return [pod["spec"].get("nodeName") for pod in self.get(f"pods -l app={workload}")["items"]]

    def nodes_with_image(self, image: str) -> list[str]:
        return [
            node["metadata"]["name"]
            for node in self.get("nodes")["items"]
            if any(name.endswith(f"/{image}") for listed in node["status"].get("images", []) for name in listed["names"])
        ]

    def others(self, machine: Machine) -> list[Machine]:
        return [other for other in self.machines.values() if other is not machine]

    def networks(self, *machines: Machine) -> list[str]:
        """The addresses of these machines and of their pods."""
        return [part for machine in machines for part in (machine.address, self.get(f"node {machine.name}")["spec"]["podCIDR"])]

    def holder(self) -> Machine:
        """The machine to which the client sends its packets."""
        return self.until(lambda: next((m for m in self.machines.values() if m.mac in ip(f"neigh show {VIRTUAL_ADDRESS}")), None))

    def healthy(self) -> set[str]:
        """The machines that pass the health check for a provider's load balancer."""

        def passes(machine: Machine) -> bool:
            with closing(http.client.HTTPConnection(machine.address, 10256, timeout=5)) as connection:
                connection.request("GET", "/healthz/gateway")
                return connection.getresponse().status == 200

        return {name for name, machine in self.machines.items() if passes(machine)}

    def each_machine(self) -> Iterator[Machine]:
        """Yields each machine once, while it holds the address if possible. The desk moves to another machine."""
        left = list(self.machines.values())
        while left:
            holder = self.holder()
            machine = holder if holder in left else left[0]
            left.remove(machine)
            self.desk = self.others(machine)[0]
            yield machine

    def place_solo(self, machine: Machine) -> None:
        """Restarts the single replica on this machine, without tying it to the machine."""
        if self.nodes_of("solo") != [machine.name]:
            term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [machine.name]}]}
            affinity = {
                "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": term}]}
            }
            template = {"metadata": {"annotations": {"placed": str(time.time())}}, "spec": {"affinity": affinity}}
            self.desk.run(f"stay patch deployment/solo -p '{json.dumps({'spec': {'template': template}})}'")
            self.until(lambda: self.nodes_of("solo") == [machine.name])
            self.await_answers("solo")

    def predict_loss(self, machine: Machine) -> dict[str, str]:
        """The outcome that `stay plan lose` predicts for each published host, by workload."""
        # The plan relies on the images in each Node's status, which is refreshed only every ten seconds.
        self.until(lambda: len(self.nodes_with_image("nginx:1")) > 1)
        plan = self.desk.run(f"stay plan lose {machine.name} -o json", check=False).json()["availability"]
        return {host["host"].removesuffix(".internal"): host["outcome"] for host in plan["hosts"]}

    def doctor(self) -> str:
        return self.desk.run("stay doctor", check=False).text

    def follow_doctor(self, prefix: str) -> str:
        """Runs the command with this prefix on the machine that doctor names, and returns the advice."""
        advice = self.until(lambda: re.search(rf".*`({prefix} [^`]*)` on (m\d).*", self.doctor()))
        print(advice[0], self.machines[advice[2]].run(advice[1]).text, sep="\n")
        return advice[0]

    def await_answers(self, *workloads: str) -> None:
        since = time.time()
        for workload in workloads:
            self.await_answer(workload, since)

    def await_answer(self, workload: str, since: float) -> None:
        def answers() -> bool:
            assert self.client.serves(workload, since), f"{workload} does not answer: {self.client.to(workload)[-1:]}"
            return True

        self.until(answers)

    def settle(self) -> None:
        """Waits until the cluster is whole again, and every machine serves the site."""
        self.until(lambda: self.desk.run("stay wait --for=condition=Ready nodes,pods --all --timeout 10s"))
        self.until(lambda: all(self.client.fetch("web", address=machine.address) for machine in self.machines.values()))
        self.until(lambda: self.desk.run("stay doctor"))
        self.await_answers(*WORKLOADS)

    @contextmanager
    def judging(self, event: str) -> Iterator[dict[str, Score]]:
        """After the block, the result has the score of each workload for the block's duration."""
        scores: dict[str, Score] = {}
        start = time.time()
        try:
            yield scores
        finally:
            end = time.time()
            self.until(lambda: all(sent > end for sent in list(self.client.pending.values())))
            scores.update({workload: score(self.client.to(workload), start, end) for workload in WORKLOADS})
            clock = time.strftime("%T", time.gmtime(start))
            print(f"\n{clock} {event} ({end - start:.0f} s):", "; ".join(f"{name}: {result}" for name, result in scores.items()))
