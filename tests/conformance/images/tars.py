"""Writes tar archives byte by byte, including forms that `tarfile` cannot write."""

from dataclasses import dataclass, field, replace

MAGIC = {"v7": b"", "ustar": b"ustar\x0000", "pax": b"ustar\x0000", "star": b"ustar\x0000", "gnu": b"ustar  \0"}
FILE, HARD_LINK, SYMLINK, DEVICE, DIRECTORY, FIFO = "012356"
END = bytes(1024)


@dataclass
class Entry:
    path: str
    kind: str = FILE
    data: bytes = b""
    target: str = ""
    mode: int = 0o755
    uid: int = 0
    gid: int = 0
    mtime: int = 1000
    records: list[tuple[str, bytes]] = field(default_factory=list)
    dialect: str = "pax"
    # Overwrites the header at these offsets.
    raw: dict[int, bytes] = field(default_factory=dict)
    signed_checksum: bool = False


def padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 512)


def number(value: int, width: int) -> bytes:
    if 0 <= value < 8 ** (width - 1):
        return b"%0*o" % (width - 1, value)
    binary = value.to_bytes(width, "big", signed=True)
    return bytes([binary[0] | 0x80]) + binary[1:]


def record(key: str, value: bytes) -> bytes:
    rest = b" %s=%s\n" % (key.encode(), value)
    return b"%d%s" % (len(rest) + len(str(len(rest) + len(str(len(rest))))), rest)


def encode(entry: Entry) -> bytes:
    path, target = (text.encode(errors="surrogateescape") for text in (entry.path, entry.target))
    before, prefix, records = b"", b"", list(entry.records)
    if entry.dialect in ("ustar", "star") and 0 < (slash := path.rfind(b"/", 0, min(130, len(path) - 1))) >= len(path) - 100:
        prefix, path = path[:slash], path[slash + 1 :]
    for kind, key, text in ("L", "path", path), ("K", "linkpath", target):
        if len(text) > 100 and entry.dialect == "gnu":
            before += encode(Entry("././@LongLink", kind, text + b"\0", dialect="gnu"))
        elif len(text) > 100:
            records.append((key, text))
    if entry.dialect == "pax" and max(entry.uid, entry.gid) >= 8**7:
        records += [("uid", b"%d" % entry.uid), ("gid", b"%d" % entry.gid)]
        entry = replace(entry, uid=0, gid=0)
    if records:
        before += encode(Entry("PaxHeader", "x", b"".join(record(*pair) for pair in records), dialect=entry.dialect))
    fields = {0: path[:100], 100: number(entry.mode, 8), 108: number(entry.uid, 8), 116: number(entry.gid, 8)}
    fields |= {124: number(len(entry.data), 12), 136: number(entry.mtime, 12), 148: b" " * 8, 156: entry.kind.encode()}
    fields |= {157: target[:100], 257: MAGIC[entry.dialect], 345: prefix}
    if entry.dialect == "star":
        fields |= {476: number(1, 12), 488: number(1, 12), 508: b"tar"}
    header = bytearray(512)
    for offset, value in (fields | entry.raw).items():
        header[offset : offset + len(value)] = value
    header[148:155] = b"%06o\0" % sum(memoryview(header).cast("b" if entry.signed_checksum else "B"))
    return before + header + padded(entry.data)


def tar(*entries: Entry) -> bytes:
    return b"".join(map(encode, entries)) + END
