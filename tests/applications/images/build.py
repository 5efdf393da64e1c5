"""Builds images.tar and languages.tar in DIRECTORY, in the format of `docker save`, from unpacked Debian packages."""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

SOURCES = Path(__file__).parent
PACKAGES = ["busybox-static", "nginx", "postgresql", "redis-tools", "util-linux"]
PACKAGES += ["gunicorn", "python3-flask", "python3-psycopg2", "nodejs"]
# Of their dependencies, only libraries are needed, and not those of Perl or PostgreSQL's JIT compiler.
NEEDED = re.compile(r"(?!libllvm|libz3|.*perl)(lib|zlib|busybox|nginx|postgresql|redis|util-linux|tzdata|python3|gunicorn|node)")
USERS = {"root": 0, "nginx": 101, "redis": 998, "postgres": 999, "nobody": 65534}


def output(*argv: str | Path, cwd: Path | None = None) -> str:
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True, cwd=cwd).stdout


def create_root(root: Path) -> None:
    for name in ["bin", "sbin", "lib", "lib64"]:
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")


def unpack_debian(root: Path) -> None:
    create_root(root)
    # An empty status file makes apt list the dependencies that this machine already has, too.
    options = ["-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache=", "--no-install-recommends"]
    plan = output("apt-get", "--simulate", *options, "install", *PACKAGES)
    output("apt-get", "download", *options, *filter(NEEDED.match, re.findall(r"^Inst (\S+)", plan, re.M)), cwd=root)
    for package in root.glob("*.deb"):
        archive = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", package])
        subprocess.run(["tar", "--extract", "--keep-directory-symlink", "-C", root], input=archive, check=True)


class Layer:
    """A directory that is filled from the unpacked packages. All paths are absolute paths within the image."""

    def __init__(self, debian: Path, root: Path) -> None:
        self.debian = debian
        self.root = root
        create_root(root)

    def path(self, path: str) -> Path:
        target = self.root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        return target

    def directory(self, path: str, owner: str = "root", mode: int = 0o755) -> None:
        self.path(path).mkdir(exist_ok=True)
        os.chown(self.path(path), USERS[owner], USERS[owner])
        self.path(path).chmod(mode)

    def copy(self, path: str, target: str | None = None) -> None:
        source = self.debian / output("chroot", self.debian, "/bin/busybox", "realpath", path).strip().lstrip("/")
        if source.is_dir():
            shutil.copytree(source, self.path(target or path), ignore=shutil.ignore_patterns("man"))
        else:
            shutil.copy(source, self.path(target or path))

    def program(self, path: str, target: str | None = None) -> None:
        self.copy(path, target)
        self.libraries(path)

    def libraries(self, path: str, *modules: str) -> None:
        """Copies the libraries of a program, and of the modules that it loads at run time."""
        env = ["LD_TRACE_LOADED_OBJECTS=1", f"LD_PRELOAD={':'.join(modules)}"]
        libraries = output("chroot", self.debian, "/bin/busybox", "env", *env, path)
        if "not found" in libraries:
            sys.exit(f"a library of {path} is missing; add its package to NEEDED:\n{libraries}")
        for library in re.findall(r"/\S+", libraries):
            self.copy(library)

    def entrypoint(self, image: str) -> None:
        shutil.copy(SOURCES / image / "entrypoint", self.path("/usr/local/bin/entrypoint"))
        # BusyBox's setpriv cannot change the user.
        self.program("/usr/bin/setpriv", "/usr/local/bin/setpriv")


def busybox(layer: Layer) -> dict[str, Any]:
    layer.copy("/bin/busybox")
    for applet in set(output(layer.path("/bin/busybox"), "--list").split()) - {"busybox"}:
        layer.path(f"/bin/{applet}").symlink_to("busybox")
    layer.directory("/tmp", mode=0o1777)
    layer.directory("/run")
    layer.path("/var/run").symlink_to("../run")
    layer.path("/etc/passwd").write_text("".join(f"{name}:x:{uid}:{uid}::/:/bin/sh\n" for name, uid in USERS.items()))
    layer.path("/etc/group").write_text("".join(f"{name}:x:{uid}:\n" for name, uid in USERS.items()))
    layer.path("/etc/nsswitch.conf").write_text("hosts: files dns\n")
    return {"Cmd": ["sh"]}


def postgres(layer: Layer) -> dict[str, Any]:
    version = next(layer.debian.glob("usr/lib/postgresql/*/bin")).parent.name
    home = f"/usr/lib/postgresql/{version}"
    for name in ["postgres", "initdb", "pg_ctl", "pg_isready", "pg_dump", "pgbench", "psql"]:
        layer.program(f"{home}/bin/{name}")
        layer.path(f"/usr/bin/{name}").symlink_to(f"{home}/bin/{name}")
    layer.copy(f"{home}/lib/plpgsql.so")
    layer.copy(f"{home}/lib/dict_snowball.so")
    layer.copy(f"/usr/share/postgresql/{version}")
    layer.copy("/usr/share/zoneinfo/UTC")
    layer.directory("/run/postgresql", "postgres", 0o1777)
    layer.directory("/var/lib/postgresql/data", "postgres", 0o700)
    layer.entrypoint("postgres")
    return {
        "Entrypoint": ["entrypoint"],
        "Cmd": ["postgres"],
        "Env": ["PGDATA=/var/lib/postgresql/data"],
        "StopSignal": "SIGINT",
        "ExposedPorts": {"5432/tcp": {}},
    }


def redis(layer: Layer) -> dict[str, Any]:
    # Debian's redis-server is a link to this binary.
    layer.program("/usr/bin/redis-check-rdb", "/usr/bin/redis-server")
    layer.program("/usr/bin/redis-cli")
    layer.directory("/data", "redis")
    layer.entrypoint("redis")
    return {"Entrypoint": ["entrypoint"], "Cmd": ["redis-server"], "WorkingDir": "/data", "ExposedPorts": {"6379/tcp": {}}}


def nginx(layer: Layer) -> dict[str, Any]:
    layer.program("/usr/sbin/nginx")
    layer.copy("/etc/nginx/mime.types")
    layer.copy("/usr/share/nginx/html")
    shutil.copy(SOURCES / "nginx/nginx.conf", layer.path("/etc/nginx/nginx.conf"))
    shutil.copy(SOURCES / "nginx/default.conf", layer.path("/etc/nginx/conf.d/default.conf"))
    layer.directory("/var/cache/nginx")
    layer.directory("/var/lib/nginx")
    layer.path("/var/log/nginx/access.log").symlink_to("/dev/stdout")
    layer.path("/var/log/nginx/error.log").symlink_to("/dev/stderr")
    return {"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT", "ExposedPorts": {"80/tcp": {}}}


def python(layer: Layer) -> dict[str, Any]:
    directories = ["/usr/lib/python3", f"/usr/lib/{(layer.debian / 'usr/bin/python3').readlink().name}"]
    for directory in directories:
        shutil.copytree(layer.debian / directory.lstrip("/"), layer.path(directory), symlinks=True)
    layer.copy("/usr/bin/python3")
    layer.copy("/usr/bin/gunicorn")
    layer.libraries("/usr/bin/python3", *(f"/{module.relative_to(layer.root)}" for module in layer.root.rglob("*.so")))
    # Importing writes the bytecode, which every container would otherwise compile again.
    modules = "flask, gunicorn.app.wsgiapp, gunicorn.glogging, gunicorn.workers.sync, psycopg2.pool, sqlite3, urllib.request"
    output("chroot", layer.root, "/usr/bin/python3", "-I", "-c", f"import {modules}")
    return {"Cmd": ["python3"], "Env": ["PYTHONUNBUFFERED=1"]}


def node(layer: Layer) -> dict[str, Any]:
    layer.program("/usr/bin/node")
    # Debian packages some of the built-in modules separately.
    if (modules := layer.debian / "usr/share/nodejs").exists():
        shutil.copytree(modules, layer.path("/usr/share/nodejs"), symlinks=True)
    return {"Cmd": ["node"]}


def add_blob(archive: Path, content: bytes) -> str:
    digest = hashlib.sha256(content).hexdigest()
    (archive / digest).write_bytes(content)
    return digest


def build(debian: Path, destination: Path, images: list[Callable[[Layer], dict[str, Any]]]) -> None:
    work = debian.with_name(destination.stem)
    architecture = output("dpkg", "--print-architecture").strip()
    archive = work / "archive"
    archive.mkdir(parents=True)
    manifest = []
    base: list[str] = []
    for fill in dict.fromkeys([busybox, *images]):
        layer = Layer(debian, work / fill.__name__)
        config = fill(layer)
        layers = [*base, add_blob(archive, subprocess.check_output(["tar", "-c", "--numeric-owner", "-C", layer.root, "."]))]
        base = layers[:1]
        if fill not in images:
            continue
        for tag in ["1", "2"]:
            env = ["PATH=/usr/local/bin:/usr/sbin:/usr/bin", f"IMAGE_VERSION={tag}", *config.get("Env", [])]
            rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in layers]}
            image = {"architecture": architecture, "os": "linux", "config": config | {"Env": env}, "rootfs": rootfs}
            digest = add_blob(archive, json.dumps(image).encode())
            manifest.append({"Config": digest, "RepoTags": [f"{fill.__name__}:{tag}"], "Layers": layers})
    (archive / "manifest.json").write_text(json.dumps(manifest))
    output("tar", "-cf", destination, "-C", archive, *sorted(os.listdir(archive)))


if __name__ == "__main__":
    os.umask(0o022)
    os.makedirs(sys.argv[1], exist_ok=True)
    with tempfile.TemporaryDirectory(dir=sys.argv[1]) as scratch:
        packages = Path(scratch).resolve() / "debian"
        unpack_debian(packages)
        build(packages, Path(sys.argv[1], "images.tar"), [busybox, postgres, redis, nginx])
        build(packages, Path(sys.argv[1], "languages.tar"), [python, node])
