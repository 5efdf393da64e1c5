"""The backend and clients of `gateway --streams`, which holds quiet streams from one address while another site is in use."""

import asyncio
import contextlib
import http.client
import resource
import socket
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

Address = tuple[str, int]

HOST = "streams.test"
OTHER_HOST = "shop.test"
MESSAGE = b"data: x\n\n"
HTTP2_STREAMS = 100
# The file descriptors that the proxy keeps for itself and for other sites.
SPARE_FILES = 300
UPGRADE = b"Connection: Upgrade\r\nUpgrade: websocket\r\n"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


def run_backend(address: Address) -> None:
    """Every stream gets one message at its start, and one for each request to /broadcast."""
    streams: list[tuple[asyncio.StreamWriter, bytes]] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
        if path == b"/socket":
            head, frame = b"101 Switching Protocols\r\n" + UPGRADE, bytes([0x81, len(MESSAGE)]) + MESSAGE
        elif path == b"/events":
            head = b"200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n"
            frame = b"%x\r\n%b\r\n" % (len(MESSAGE), MESSAGE)
        else:
            for stream, frame in streams if path == b"/broadcast" else []:
                stream.write(frame)
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            writer.close()
            return
        writer.write(b"HTTP/1.1 " + head + b"\r\n" + frame)
        streams.append((writer, frame))

    async def listen() -> None:
        await (await asyncio.start_server(serve, *address, backlog=1024)).serve_forever()

    asyncio.run(listen())


def is_served(address: Address, path: str = "/") -> bool:
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=60)) as connection, contextlib.suppress(OSError):
        connection.request("GET", path, headers={"Host": OTHER_HOST})
        return connection.getresponse().status == 200
    return False


@contextlib.contextmanager
def other_site(address: Address) -> Iterator[list[bool]]:
    """Collects the outcomes of requests to the other site, each on a new connection."""
    outcomes: list[bool] = []
    done = threading.Event()

    def send() -> None:
        while not done.wait(0.05):
            outcomes.append(is_served(address))

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            yield outcomes
        finally:
            done.set()
        sending.result()


class Client:
    """One connection with `count` streams."""

    def __init__(self, address: Address, request: bytes, count: int, uses_tls: bool) -> None:
        self.count, self.socket = count, socket.create_connection(address, timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError):
            if uses_tls:
                self.socket = TLS.wrap_socket(self.socket, server_hostname=HOST)
            self.socket.sendall(request)
        self.receive()

    def receive(self) -> int:
        """Waits for a message on each stream, and returns how many streams are left."""
        received = b""
        with contextlib.suppress(OSError):
            while received.count(MESSAGE) < self.count and (data := self.socket.recv(4096)):
                received += data
        self.count = received.count(MESSAGE)
        return self.count


def http2_requests() -> bytes:
    block = b"\x82\x86\x01%c%b\x04\x07/events" % (len(HOST), HOST.encode())
    frames = (b"\0\0%c\x01\x05%b%b" % (len(block), (2 * index + 1).to_bytes(4, "big"), block) for index in range(HTTP2_STREAMS))
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0" + b"".join(frames)


def shared_connections(count: int) -> int:
    """A stream needs two file descriptors in the proxy. If the limit is too low, some must share HTTP/2 connections."""
    missing = 2 * count + SPARE_FILES - resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return max(0, -(-missing // HTTP2_STREAMS))


def open_streams(address: Address, path: str, uses_tls: bool, count: int) -> list[Client]:
    """The proxy serves TLS on the port after that of `address`."""
    clients = [Client(address, http2_requests(), HTTP2_STREAMS, False) for _ in range(shared_connections(count))]
    request = f"GET {path} HTTP/1.1\r\nHost: {HOST}\r\n".encode() + (UPGRADE if path == "/socket" else b"") + b"\r\n"
    target, rest = (address[0], address[1] + uses_tls), count - len(clients) * HTTP2_STREAMS
    with ThreadPoolExecutor(16) as pool:
        return clients + list(pool.map(lambda _: Client(target, request, 1, uses_tls), range(rest)))
