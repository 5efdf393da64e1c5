"""A cluster of three guests, for tests that need a kernel on each machine."""

import shlex
import signal
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

from harness import eventually
from machines import Machine
from virtual_machines import VirtualMachine, power_on_together, run_together

# The installer copies the binaries, which takes minutes under emulation.
START_NODE = """
    ln -s /opt/forestay/bin/forestay /usr/local/bin
    cp deploy/systemd/forestay-node.service /etc/systemd/system
    echo FLAGS={} >/etc/forestay/node
    systemctl enable --now forestay-node
    sync"""


class GuestCluster:
    """Each guest has one master, which is either the guest itself or a machine in namespaces that shares the guest's faults."""

    def __init__(self, guests: Sequence[Machine], masters: Sequence[Machine]) -> None:
        self.guests = {guest.name: guest for guest in guests}
        self.masters = dict(zip(self.guests, masters, strict=True))
        self.unreachable: set[str] = set()

    def parts(self, name: str) -> list[Machine]:
        return list(dict.fromkeys([self.guests[name], self.masters[name]]))

    def others(self, *names: str) -> list[str]:
        return [name for name in self.guests if name not in names]

    @property
    def desk(self) -> Machine:
        """Where the operator types commands."""
        return self.masters[self.others(*self.unreachable)[0]]

    def get(self, what: str) -> Any:
        return eventually(lambda: self.desk.run(f"stay get {what} -o json"), timeout=600).json()

    def apply(self, manifest: str, namespace: str = "default") -> None:
        self.desk.run(f"printf %s {shlex.quote(manifest)} | stay apply -n {namespace} -f -")

    def join_command(self, role: str) -> str:
        printed = eventually(lambda: self.desk.run(f"forestay token create --for {role} --print-join-command")).out
        return printed.replace("forestay", "deploy/install", 1)

    def start(self) -> None:
        self.power_on(*self.guests)
        first, *later = self.masters.values()
        is_emulated = isinstance(first, VirtualMachine)
        first.run("deploy/install up" if is_emulated else "deploy/install master --init")
        # An emulated processor takes minutes to encrypt a copy.
        first.run("forestay settings set volume-copies=false")
        for master in later:
            master.run(self.join_command("machine" if is_emulated else "master"))
        if not is_emulated:
            run_together(list(self.guests.values()), START_NODE.format(self.join_command("node").strip().split(" node ")[1]))
        eventually(lambda: first.run("stay wait --for=condition=Ready node/m1 node/m2 node/m3"), timeout=600)
        eventually(lambda: first.run("stay image import images.tar"), timeout=600)

    def power_on(self, *names: str) -> None:
        power_on_together([guest for name in names if isinstance(guest := self.guests[name], VirtualMachine)])
        for name in names:
            if not self.masters[name].process:
                self.masters[name].power_on()
        self.unreachable -= set(names)

    def cut_power(self, *names: str) -> None:
        self.unreachable |= set(names)
        for name in names:
            self.signal(name, signal.SIGSTOP)
        for name in names:
            for part in self.parts(name):
                part.cut_power()

    def signal(self, name: str, number: signal.Signals) -> None:
        guest, *natives = self.parts(name)
        assert guest.process
        guest.process.send_signal(number)
        for master in natives:
            master.run(f"kill -{number.value} $(cat /run/service.pid)")

    @contextmanager
    def powered_off(self, *names: str) -> Iterator[None]:
        self.cut_power(*names)
        yield
        self.power_on(*names)

    @contextmanager
    def paused(self, name: str) -> Iterator[None]:
        self.unreachable.add(name)
        self.signal(name, signal.SIGSTOP)
        yield
        self.signal(name, signal.SIGCONT)
        self.unreachable.remove(name)

    @contextmanager
    def isolated(self, name: str) -> Iterator[None]:
        """The machine receives nothing from the other machines. The client still reaches it."""
        sources = [part.address for other in self.others(name) for part in self.parts(other)]
        sources += [self.get(f"node {other}")["spec"]["podCIDR"] for other in self.others(name)]
        self.unreachable.add(name)
        with ExitStack() as cuts:
            for part in reversed(self.parts(name)):
                cuts.enter_context(part.dropping(*sources))
            yield
        self.unreachable.remove(name)
