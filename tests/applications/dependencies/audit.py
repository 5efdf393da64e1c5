"""Receivers of audit events."""

import os
import threading
import time
from contextlib import suppress

from .base import Dependency, Fault, Request
from .https import Call, HttpsDependency


class AuditSink(Dependency):
    """Events can be lost during a fault, so each check causes another one."""

    last_seen = ""

    def receive(self, events: bytes) -> None:
        work = self.work
        if f"marker={work}".encode() in events:
            self.last_seen = work

    def check_work(self) -> None:
        Request(f"/api?marker={self.work}").result(self.tenant)
        assert self.last_seen == self.work, "the event has not arrived"


class AuditLog(AuditSink):
    """A named pipe stands in for a disk. Without a reader, writing fails and opening blocks. With an idle one, writing blocks."""

    faults = (Fault.DOWN, Fault.HANGING)

    def prepare(self) -> list[str]:
        self.path = self.directory / "audit.log"
        os.mkfifo(self.path)
        threading.Thread(target=self.read, daemon=True).start()
        return [f"--audit-log-path={self.path}"]

    def set_fault(self, fault: Fault | None) -> None:
        was_down = self.fault == Fault.DOWN
        super().set_fault(fault)
        if was_down and fault != Fault.DOWN:
            threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        pipe = os.open(self.path, os.O_RDONLY | os.O_NONBLOCK)
        while self.fault != Fault.DOWN:
            with suppress(BlockingIOError):
                while not self.fault and (events := os.read(pipe, 1 << 20)):
                    self.receive(events)
            time.sleep(0.05)
        os.close(pipe)


class AuditWebhook(AuditSink, HttpsDependency):
    port = 9006

    def prepare(self) -> list[str]:
        config = self.directory / "kubeconfig"
        config.write_text(f"""
clusters: [{{name: mock, cluster: {{server: "{self.url}", certificate-authority: "{self.certificate}"}}}}]
users: [{{name: mock, user: {{}}}}]
contexts: [{{name: mock, context: {{cluster: mock, user: mock}}}}]
current-context: mock
""")
        delays = ["--audit-webhook-batch-max-wait=1s", "--audit-webhook-initial-backoff=1s"]
        return [f"--audit-webhook-config-file={config}", *delays]

    def respond(self, call: Call) -> object:
        self.receive(call.body)
        return {}
