"""The client outside the cluster, and its ledger. It opens a connection for each request, and never retries."""

import http.client
import itertools
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

# The workloads of site.yaml, in the order of one round of requests.
ROUND = ("web", "solo", "web", "ledger")
REQUEST_INTERVAL = 0.05
REQUEST_TIMEOUT = 5


@dataclass(frozen=True)
class Request:
    workload: str
    number: int
    start: float
    end: float
    error: str | None


@dataclass(frozen=True)
class Score:
    sent: int
    # The start of each failed request, in seconds since the start of the period, and its error.
    failures: list[tuple[float, str]]
    # The longest time without a successful response.
    gap: float

    def __str__(self) -> str:
        return f"{len(self.failures)} of {self.sent} failed, longest gap {self.gap:.1f} s"


def score(requests: Sequence[Request], start: float, end: float) -> Score:
    within = [request for request in requests if request.end >= start and request.start <= end]
    answers = sorted([start, end, *(min(request.end, end) for request in within if not request.error)])
    failures = sorted((round(request.start - start, 1), request.error) for request in within if request.error)
    return Score(len(within), failures, max(later - earlier for earlier, later in itertools.pairwise(answers)))


class Client:
    def __init__(self, address: str, authority: str, slowness: int) -> None:
        self.address = address
        self.slowness = slowness
        self.tls = ssl.create_default_context(cadata=authority)
        self.requests: list[Request] = []
        self.pending: dict[int, float] = {}

    def fetch(self, workload: str, path: str = "/", method: str = "GET", address: str | None = None) -> str:
        host = f"{workload}.internal"
        connection = http.client.HTTPConnection(host)
        try:
            connection.sock = socket.create_connection((address or self.address, 443), timeout=REQUEST_TIMEOUT * self.slowness)
            connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=host)
            connection.request(method, path)
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
        finally:
            connection.close()
        if response.status != 200:
            raise OSError(f"status {response.status}")
        return body

    def send(self, workload: str, number: int) -> None:
        error = None
        try:
            if workload != "ledger":
                self.fetch(workload)
            elif self.fetch(workload, f"/cgi-bin/add?{number}", "POST") != "stored\n":
                error = "not stored"
        except OSError as failure:
            error = repr(failure)
        self.requests.append(Request(workload, number, self.pending[number], time.time(), error))
        del self.pending[number]

    @contextmanager
    def sending(self) -> Iterator[None]:
        """Sends at a fixed rate, without waiting for responses."""
        stop = threading.Event()

        def pace() -> None:
            with ThreadPoolExecutor(400) as senders:
                for number, workload in enumerate(itertools.cycle(ROUND)):
                    if stop.wait(REQUEST_INTERVAL * self.slowness**1.5):
                        return
                    self.pending[number] = time.time()
                    senders.submit(self.send, workload, number)

        thread = threading.Thread(target=pace)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def to(self, workload: str) -> list[Request]:
        return [request for request in list(self.requests) if request.workload == workload]

    def serves(self, workload: str, since: float) -> bool:
        """Whether the latest five requests were sent after that time, and succeeded."""
        latest = sorted(self.to(workload), key=lambda request: request.start)[-5:]
        return len(latest) == 5 and all(request.start > since and not request.error for request in latest)

    def lost_records(self) -> list[Request]:
        acknowledged = [request for request in self.to("ledger") if not request.error]
        assert acknowledged, "no record was acknowledged"
        # A power cut can leave zeros in place of an unacknowledged record.
        stored = set(self.fetch("ledger", "/records").replace("\0", " ").split())
        return [request for request in acknowledged if str(request.number) not in stored]
