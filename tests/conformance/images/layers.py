"""Layers: named corner cases, and stacks generated from a seed."""

import struct
from dataclasses import replace
from random import Random

from tars import DEVICE, DIRECTORY, END, FIFO, FILE, HARD_LINK, MAGIC, SYMLINK, Entry, encode, number, padded, record, tar

# The value contains a newline byte.
CAPABILITY = "SCHILY.xattr.security.capability", struct.pack("<5I", 0x02000001, 0x40A, 0, 0, 0)
NOTE = "SCHILY.xattr.user.note", b"a=b\n9 uid=5\n\0\xff"
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 6, 1000, 4, 5, -1, 16, 7, -1, 32, 0, -1)
A = Entry("a", data=b"x\n")
BASE = tar(
    Entry("tmp", DIRECTORY, mode=0o1777),
    Entry("app", DIRECTORY, mode=0o2770, uid=7, gid=8, records=[NOTE]),
    Entry("app/sub", DIRECTORY, mode=0o700),
    Entry("app/sub/old"),
    Entry("app/keep"),
)


def symlink(path: str, target: str) -> Entry:
    return Entry(path, SYMLINK, target=target)


def sparse(data: bytes, records: str) -> bytes:
    pairs = (pair.split("=") for pair in records.split())
    return tar(Entry("stored", data=data, records=[("GNU.sparse." + key, value.encode()) for key, value in pairs]), A)


def formats() -> dict[str, bytes]:
    old_sparse = {386: number(512, 12), 398: number(2, 12), 483: number(514, 12)}
    return {
        "no-padding": tar(A)[:514],
        "half-padding": tar(A)[:600],
        "no-trailer": tar(A)[:1024],
        "half-trailer": tar(A)[:1536],
        "long-trailer": tar(A) + bytes(2 << 20),
        "text-after-trailer": tar(A) + b"text",
        "entry-after-one-zero-block": tar(A)[:1536] + tar(Entry("b")),
        "truncated-content": tar(A)[:513],
        "truncated-header": tar(A, A)[:1100],
        "wrong-checksum": b"b" + tar(A)[1:],
        "signed-checksum": tar(Entry("ä", signed_checksum=True)),
        "empty-numbers": tar(Entry("a", raw={100: b"", 108: b"", 116: b"  ", 124: b"", 136: b""})),
        "spaced-numbers": tar(replace(A, raw={100: b"   644 ", 108: b"\x00\x0017", 124: b"          2 "})),
        "invalid-number": tar(Entry("a", raw={108: b"9z"})),
        "negative-size": tar(Entry("a", raw={124: number(-1, 12)})),
        "owner-minus-one": tar(Entry("a", uid=-1, gid=2**32 - 1, dialect="gnu")),
        "times-out-of-range": tar(Entry("a", mtime=-5), Entry("b", mtime=2**40), Entry("c", records=[("mtime", b"-0.5")])),
        "size-without-content": tar(A, *(Entry(kind, kind, target="a", raw={124: number(700, 12)}) for kind in "1256")),
        "v7-directory": tar(Entry("d/", "\0", dialect="v7"), Entry("d/a", "\0", dialect="v7")),
        "gnu-with-prefix": tar(Entry("a", dialect="gnu", raw={345: b"written/by/old/go"})),
        "gnu-with-times": tar(Entry("a", dialect="gnu", raw={345: number(5, 12), 357: number(5, 12)})),
        "unknown-type": tar(Entry("a", "Z")),
        "contiguous-file": tar(replace(A, kind="7")),
        "pax-global": tar(Entry("pax_global_header", "g", record("uid", b"5")), A),
        "pax-twice": tar(Entry("x", "x", record("uid", b"5")), Entry("a", records=[("gid", b"6"), ("gid", b"7")])),
        "pax-empty-values": tar(Entry("a", uid=3, records=[("path", b""), ("uid", b""), ("SCHILY.xattr.user.a", b"")])),
        "pax-size": tar(replace(A, records=[NOTE, ("size", b"2")], raw={124: b"0"}), Entry("b")),
        "pax-and-long-name": tar(Entry("n" * 120, dialect="gnu", records=[("path", b"short")])),
        "pax-wrong-length": tar(Entry("x", "x", b"99 uid=5\n"), A),
        "pax-invalid-owner": tar(Entry("a", records=[("uid", b"root")])),
        "pax-without-entry": tar(A, Entry("x", "x", record("uid", b"5"))),
        "sparse-0-0": sparse(b"abc", "size=9000 numblocks=2 offset=1 numbytes=2 offset=5000 numbytes=1"),
        "sparse-0-1": sparse(b"abc", "size=9000 numblocks=2 name=real map=1,2,5000,1"),
        "sparse-1-0": sparse(padded(b"2\n1\n2\n5000\n1\n") + b"abc", "major=1 minor=0 name=real realsize=9000"),
        "sparse-overlap": sparse(b"abc", "size=9 numblocks=2 map=1,2,2,1"),
        "sparse-beyond-end": sparse(b"abc", "size=9 numblocks=1 map=8,3"),
        "sparse-surplus": sparse(b"abc", "size=9 numblocks=1 map=0,2"),
        "sparse-gnu": tar(replace(A, kind="S", dialect="gnu", raw=old_sparse)),
    }


def files() -> dict[str, bytes]:
    acls = [("SCHILY.xattr.system.posix_acl_" + kind, ACL) for kind in ("access", "default")]
    link = Entry("b", HARD_LINK, target="a")
    return {
        "capability": tar(replace(A, uid=5, records=[CAPABILITY])),
        "acl": tar(Entry("d", DIRECTORY, records=acls), Entry("d/inherits"), Entry("a", records=acls[:1])),
        "xattr-on-symlink": tar(replace(symlink("a", "b"), records=[NOTE])),
        "xattr-of-macos": tar(Entry("a", records=[("SCHILY.xattr.com.apple.provenance", b"1")])),
        "xattr-trusted": tar(Entry("a", records=[("SCHILY.xattr.trusted.note", b"1")])),
        "device": tar(A, Entry("null", DEVICE, raw={329: b"1", 337: b"3"})),
        "root-entry": tar(Entry("./", DIRECTORY, mode=0o700, uid=5), A),
        "dots": tar(Entry("app/run/../ext/a"), Entry("../b"), Entry("c", HARD_LINK, target="../b")),
        "dangling-parent": tar(symlink("l", "usr/lib"), Entry("l/x/a"), symlink("l/m", "../n"), Entry("l/m/b")),
        "symlink-above-root": tar(symlink("l", "../d"), Entry("l/a")),
        "symlink-loop": tar(symlink("l", "m"), symlink("m", "l"), Entry("l/a")),
        "symlink-without-target": tar(symlink("l", "")),
        "file-as-parent": tar(A, Entry("a/b")),
        "link-mode": tar(replace(A, mode=0o644), replace(link, mode=0o4711, uid=5, mtime=7)),
        "link-to-symlink": tar(Entry("c", mode=0o600), symlink("a", "c"), link),
        "link-to-directory": tar(Entry("a", DIRECTORY), link),
        "link-before-target": tar(link, A),
        "link-target-replaced": tar(A, link, Entry("a", data=b"new")),
        "implied-below-setgid": tar(Entry("d", DIRECTORY, mode=0o2775, gid=8), Entry("d/e/a")),
        "name-too-long": tar(Entry("n" * 256)),
        "whiteout-of-nothing": tar(Entry("d/.wh..")),
    }


def named() -> dict[str, list[bytes]]:
    above_base = {
        "implied": [tar(Entry("./tmp/a"), Entry("/app/sub/new/b"))],
        "implied-below-lower-setgid": [tar(Entry("app/new/b"))],
        "implied-below-former-file": [tar(Entry("app/keep", DIRECTORY), Entry("app/keep/new/b"))],
        "whiteout": [tar(Entry("app/.wh.sub")), tar(Entry("app/sub", DIRECTORY))],
        "whiteout-as-device": [tar(Entry("app/keep", DEVICE))],
        "whiteout-after-file": [tar(Entry("app/keep"), Entry("app/.wh.keep"))],
        "whiteout-before-directory": [tar(Entry("app/.wh.sub"), Entry("app/sub", DIRECTORY))],
        "opaque-last": [tar(Entry("app/sub", DIRECTORY), Entry("app/sub/new"), Entry("app/.wh..wh..opq"))],
        "opaque-root": [tar(Entry(".wh..wh..opq"), A)],
        "same-layer-twice": [tar(Entry(".wh.app")), BASE],
        "directory-to-symlink": [tar(symlink("app/sub", "/tmp"), Entry("app/sub/.wh.old"))],
        "directory-to-file": [tar(Entry("app/.wh.sub"), Entry("app/sub"))],
        "link-to-lower-layer": [tar(Entry("b", HARD_LINK, target="app/keep"))],
        "empty": [b"", END],
        "127-layers": [tar(Entry(f"n/{n}")) for n in range(126)],
    }
    single = {name: [layer] for name, layer in (formats() | files()).items()}
    return single | {name: [BASE, *upper] for name, upper in above_base.items()}


def generated(random: Random) -> list[bytes]:
    """Up to four layers that add, replace, link and remove each other's files."""
    tree = {"": DIRECTORY}
    layers = []
    for _ in range(random.randint(1, 4)):
        entries = [styled(random, entry) for entry in changes(random, tree)]
        body = b"".join(map(encode, entries))
        padding = -len(entries[-1].data) % 512
        layers.append(random.choice([body + END, body + END * 10, body, body[: len(body) - padding]]))
    return layers


def changes(random: Random, tree: dict[str, str]) -> list[Entry]:
    """The entries of one layer. `tree` maps the visible paths to their types, and is updated."""
    entries: list[Entry] = []
    for _ in range(random.randint(2, 12)):
        parent = random.choice([path for path, kind in tree.items() if kind == DIRECTORY])
        name = random.choice(["f", "f", "a b", "ä", "\udcff", "line\n", "n" * 90]) + str(random.getrandbits(24))
        path, kind = f"{parent}/{name}", random.choice([FILE, FILE, DIRECTORY, DIRECTORY, SYMLINK, FIFO])
        lower = [old for old in tree if old and not any(entry.path.startswith(old) for entry in entries)]
        linkable = [entry.path for entry in entries if tree.get(entry.path, DIRECTORY) != DIRECTORY]
        action = random.choice(["add", "add", "imply", "link", "redirect", "replace", "remove", "opaque"])
        target = random.choice(list(tree)) + "/."
        if action in ("replace", "remove", "opaque") and lower:
            path = random.choice(lower)
            was_directory = tree[path] == DIRECTORY
            for old in [old for old in tree if old.startswith(path)]:
                del tree[old]
            if action == "remove":
                entries.append(Entry("/.wh.".join(path.rsplit("/", 1))))
                continue
            if not was_directory:
                # It gets no children: containerd fails on "implied-below-former-file".
                entries.append(Entry(path, kind, target=target))
                continue
            if action == "opaque":
                tree[path] = DIRECTORY
                entries += [Entry(path, DIRECTORY), Entry(path + "/.wh..wh..opq")]
                continue
        elif action == "link" and linkable:
            kind, target = HARD_LINK, random.choice(linkable)
        elif action == "imply":
            tree[path] = DIRECTORY
            path += "/below"
        elif action == "redirect":
            entries.append(symlink(path, random.choice([name, path]) + "-target"))
            path, kind = path + "/through", FILE
        data = random.randbytes(random.choice([0, 1, 511, 512, 513])) if kind == FILE else b""
        entries.append(Entry(path, kind, data, target if kind in (SYMLINK, HARD_LINK) else ""))
        if action != "redirect":
            tree[path] = kind
    return entries


def styled(random: Random, entry: Entry) -> Entry:
    """Chooses the attributes, the dialect and the spelling of the path."""
    records = [NOTE, ("mtime", b"1234.0567890129"), ("comment", b"ignored")] + [CAPABILITY] * (entry.kind == FILE)
    slash = "/" * (entry.kind == DIRECTORY and random.random() < 0.5)
    return replace(
        entry,
        path=random.choice(["", "", "./", "/", "x/../", ".//"]) + entry.path[1:] + slash,
        mode=random.choice([0, 0o644, 0o755, 0o1777, 0o4711] + [0o102755] * (entry.kind == FILE)),
        uid=random.choice([0, 0, 1000, 1000650000]),
        gid=random.choice([0, 0, 65534, 3000000]),
        mtime=random.randrange(10**9),
        records=[pair for pair in records if random.random() < 0.2],
        dialect=random.choice(list(MAGIC)),
    )
