"""A client that makes a bounded number of requests at once, keeps them open, and counts the server's responses."""

import asyncio
import ssl
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field

import hpack

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
MAX_STREAMS, INITIAL_WINDOW = 3, 4
FRAME_BYTES = 16384


@dataclass(frozen=True)
class Streams:
    """The same request on `count` HTTP/2 streams. The client accepts only the first kilobyte of each response."""

    count: int
    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    # If false, the last byte of the body is never sent.
    is_complete: bool = True


@dataclass(frozen=True)
class Load:
    port: int
    connections: int
    # What each connection sends. After bytes, the client reads only the first line of the response.
    content: Streams | bytes
    tls: bool = True


class Flood:
    def __init__(self, address: str, load: Load) -> None:
        self.address = address
        self.load = load
        # HTTP statuses, "grpc N", "reset" for streams and "closed" for connections.
        self.outcomes: Counter[str] = Counter()
        self.last_sent = time.monotonic()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.tls.set_alpn_protocols(["h2" if isinstance(load.content, Streams) else "http/1.1"])

    def is_at_peak(self) -> bool:
        """Whether everything was sent, or the server accepts no more."""
        return time.monotonic() - self.last_sent > 1

    async def run(self, done: threading.Event) -> None:
        handshakes = asyncio.Semaphore(32)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self.connect(handshakes)) for _ in range(self.load.connections)]
            await asyncio.to_thread(done.wait)
            for task in tasks:
                task.cancel()

    async def connect(self, handshakes: asyncio.Semaphore) -> None:
        writer = None
        try:
            async with handshakes:
                self.last_sent = time.monotonic()
                tls = self.tls if self.load.tls else None
                reader, writer = await asyncio.open_connection(self.address, self.load.port, ssl=tls, limit=4096)
            if isinstance(self.load.content, Streams):
                await Http2(self, reader, writer).run(self.load.content)
            else:
                await self.send_bytes(reader, writer, self.load.content)
        except ConnectionRefusedError:
            self.outcomes["not listening"] += 1
        except (OSError, EOFError):
            self.outcomes["closed"] += 1
        finally:
            if writer:
                writer.transport.abort()

    async def send_bytes(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, content: bytes) -> None:
        for start in range(0, len(content), 65536):
            writer.write(content[start : start + 65536])
            await writer.drain()
            await asyncio.sleep(0)
            self.last_sent = time.monotonic()
        self.outcomes[(await reader.readexactly(len("HTTP/1.1 200")))[-3:].decode(errors="replace")] += 1
        await asyncio.Future()


class Http2:
    """One connection. It obeys the server's windows and its limit on streams."""

    def __init__(self, flood: Flood, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.flood, self.reader, self.writer = flood, reader, writer
        self.encoder, self.decoder = hpack.Encoder(), hpack.Decoder()
        self.settings = {MAX_STREAMS: 0, INITIAL_WINDOW: 65535}
        self.window = 65535
        # For each open stream, its window relative to the initial one.
        self.credit: dict[int, int] = {}
        self.unsent: dict[int, memoryview] = {}
        self.opened = 0

    def send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.writer.write(len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, stream) + payload)

    async def run(self, streams: Streams) -> None:
        self.writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, 0, struct.pack("!HI", INITIAL_WINDOW, 1024))
        self.send(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4))
        while True:
            await self.receive()
            while self.send_data(streams) or self.open(streams):
                self.flood.last_sent = time.monotonic()
                await self.writer.drain()
                await asyncio.sleep(0)

    def open(self, streams: Streams) -> bool:
        if self.opened == streams.count or len(self.credit) >= self.settings[MAX_STREAMS] or self.window <= 0:
            return False
        stream = 2 * self.opened + 1
        self.opened += 1
        head = {":method": streams.method, ":scheme": "https", ":authority": self.flood.address, ":path": streams.path}
        block = self.encoder.encode([*{**head, **streams.headers}.items()], huffman=False)
        self.send(HEADERS, END_HEADERS | (0 if streams.body else END_STREAM), stream, block)
        self.credit[stream] = 0
        if streams.body:
            self.unsent[stream] = memoryview(streams.body)[: None if streams.is_complete else -1]
        return True

    def send_data(self, streams: Streams) -> bool:
        for stream, rest in self.unsent.items() if self.window > 0 else ():
            size = min(len(rest), FRAME_BYTES, self.window, self.settings[INITIAL_WINDOW] + self.credit[stream])
            if size > 0:
                self.send(DATA, END_STREAM if size == len(rest) and streams.is_complete else 0, stream, bytes(rest[:size]))
                self.window -= size
                self.credit[stream] -= size
                self.unsent[stream] = rest[size:]
                if size == len(rest):
                    del self.unsent[stream]
                return True
        return False

    async def receive(self) -> None:
        head = await self.reader.readexactly(9)
        kind, flags, stream = struct.unpack("!BBI", head[3:])
        payload = await self.reader.readexactly(int.from_bytes(head[:3]))
        if kind == SETTINGS and not flags & ACK:
            self.settings |= {MAX_STREAMS: self.settings[MAX_STREAMS] or 1 << 31} | dict(struct.iter_unpack("!HI", payload))
            self.send(SETTINGS, ACK, 0, b"")
        elif kind == PING and not flags & ACK:
            self.send(PING, ACK, 0, payload)
        elif kind == WINDOW_UPDATE and stream == 0:
            self.window += int.from_bytes(payload)
        elif kind == WINDOW_UPDATE and stream in self.credit:
            self.credit[stream] += int.from_bytes(payload)
        elif kind == HEADERS:
            headers = {str(header[0]): str(header[1]) for header in self.decoder.decode(payload)}
            self.flood.outcomes[f"grpc {headers['grpc-status']}" if "grpc-status" in headers else headers[":status"]] += 1
        elif kind == RESET and stream in self.credit:
            self.flood.outcomes["reset"] += 1
        elif kind == GOAWAY:
            raise EOFError
        if kind == RESET or (kind in (DATA, HEADERS) and flags & END_STREAM):
            self.credit.pop(stream, None)
            self.unsent.pop(stream, None)


@contextmanager
def flood(network: Callable[[], AbstractContextManager[None]], address: str, load: Load) -> Iterator[Flood]:
    """Sends the load from a test machine's network, and closes its connections at the end of the block."""
    running, done = Flood(address, load), threading.Event()

    def run() -> None:
        with network():
            asyncio.run(running.run(done))

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(run)
        try:
            yield running
        finally:
            done.set()
        result.result()
