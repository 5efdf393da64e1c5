"""The images, registry behaviors and archives that both runtimes receive."""

import json
import platform
from collections.abc import Iterator
from dataclasses import replace
from random import Random

import layers
from oci import COMPRESSIONS, NATIVE, Json, Repository, blob_path, digest
from registry import FAULTS, GROUPS, Session
from tars import MAGIC, SYMLINK, Entry, encode, tar

PLATFORMS: dict[str, Json | None] = {
    "native": {"os": "linux", "architecture": NATIVE},
    "uname": {"os": "Linux", "architecture": platform.machine()},
    "baseline": {"os": "linux", "architecture": NATIVE, "variant": {"amd64": "v1", "arm64": "v8"}[NATIVE]},
    "null-variant": {"os": "linux", "architecture": NATIVE, "variant": None},
    "newer": {"os": "linux", "architecture": NATIVE, "variant": {"amd64": "v3", "arm64": "v9"}[NATIVE]},
    "32-bit": {"os": "linux", "architecture": {"amd64": "386", "arm64": "arm"}[NATIVE]},
    "no-os": {"architecture": NATIVE},
    "foreign": {"os": "linux", "architecture": "s390x"},
    "windows": {"os": "windows", "architecture": NATIVE},
    "attestation": {"os": "unknown", "architecture": "unknown"},
    "none": None,
}
CONFIGS: dict[str, Json] = {
    "full": {"config": {"User": "1:2", "Env": ["A=b"], "Cmd": ["c"], "Volumes": {"/v": {}}, "StopSignal": "SIGINT"}},
    "nulls": {"config": {"User": None, "Env": None, "Cmd": None, "Volumes": None}},
    "null": {"config": None},
    "lower-case": {"config": {"entrypoint": ["a"], "CMD": ["b"], "workingDir": "/c", "env": ["A=b"]}},
    "key-twice": {"config": {"Cmd": ["a"], "cmd": ["b"]}},
    "string-command": {"config": {"Cmd": "a"}},
    "wrong-diff-id": {"rootfs": {"type": "layers", "diff_ids": [digest(b"other")]}},
    "no-diff-ids": {"rootfs": {"type": "layers", "diff_ids": []}},
}


def indexes(prefix: str, seeds: range) -> Iterator[Repository]:
    choices = {name: [name] for name in PLATFORMS} | {"empty": [], "nested": ["foreign", "native"]}
    choices |= {f"seed-{seed}": Random(seed).sample(list(PLATFORMS), 3) for seed in seeds}
    for name, platforms in choices.items():
        repository = Repository(f"{prefix}/{name}", docker_types=Random(name).random() < 0.5)
        index = repository.index(*(repository.marked(one) | {"platform": PLATFORMS[one]} for one in platforms))
        if name == "nested":
            repository.index(index)
        yield repository


def images(seeds: range) -> Iterator[Repository]:
    for name, stack in layers.named().items():
        repository = Repository(f"layer/{name}")
        repository.image(stack)
        yield repository
    for seed in seeds:
        random = Random(seed)
        repository = Repository(f"layer/seed-{seed}", docker_types=random.random() < 0.5)
        repository.image(layers.generated(random), random.choice(COMPRESSIONS))
        yield repository
    for name, config in CONFIGS.items():
        repository = Repository(f"config/{name}")
        repository.marked(config=config)
        yield repository
    yield from indexes("index", seeds[::4])


def pulls(seeds: range) -> Iterator[Session]:
    behaviors = {name: [name] for group in [*GROUPS, FAULTS] for name in group}
    behaviors |= {f"seed-{seed}": list(map(Random(seed).choice, GROUPS)) for seed in seeds[::5]}
    for name, chosen in behaviors.items():
        repository = Repository(f"registry/{name}")
        repository.index(repository.marked() | {"platform": PLATFORMS["native"]})
        yield Session(repository, chosen)
    for repository in images(seeds):
        yield Session(repository, [])


def reference(name: str) -> str:
    return f"images.invalid/{name}:1"


def saved(repository: Repository, directory: str = "", linked: bool = False) -> list[Entry]:
    """The format of `docker save`."""
    manifest = repository.document()
    entries = [replace(entry, path=directory + entry.path) for entry in repository.files()]
    config, *paths = (directory + blob_path(blob["digest"]) for blob in [manifest["config"], *manifest["layers"]])
    if linked:
        entries.append(Entry("shared/layer.tar", SYMLINK, target="../" + paths[0]))
        paths[0] = "shared/layer.tar"
    listed = [{"Config": config, "RepoTags": [reference(repository.name)], "Layers": paths}]
    return [*entries, Entry("manifest.json", data=json.dumps(listed).encode())]


def archives(seeds: range) -> Iterator[tuple[str, bytes]]:
    for repository in indexes("archive/index", seeds[::20]):
        yield repository.name, tar(*repository.layout(reference(repository.name)))
    for name in "missing-layer", "missing-manifest", "truncated", "no-padding":
        repository = Repository(f"archive/{name}")
        repository.marked()
        entries = saved(repository)
        whole = tar(*entries)
        damaged = {"missing-layer": tar(*entries[1:]), "missing-manifest": tar(*entries[:-1]), "truncated": whole[:2000]}
        yield repository.name, damaged.get(name, whole.rstrip(b"\0"))
    for seed in seeds[::5]:
        random, repository = Random(f"archive {seed}"), Repository(f"archive/seed-{seed}")
        repository.image(layers.generated(random), random.choice(COMPRESSIONS[:3]))
        docker = saved(repository, random.choice(["", "d" * 140 + "/"]), random.random() < 0.5)
        layout = repository.layout(reference(repository.name))
        entries = random.choice([docker, docker, layout, docker + layout])
        random.shuffle(entries)
        dialect, start = random.choice(list(MAGIC)[1:]), random.choice(["", "./"])
        styled = (replace(entry, dialect=dialect, path=start * (entry.kind != SYMLINK) + entry.path) for entry in entries)
        yield repository.name, b"".join(map(encode, styled)) + bytes(random.choice([0, 1024]))
