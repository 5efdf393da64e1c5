"""The images of all cases: BusyBox and the scripts in image/, with different configurations."""

import hashlib
import io
import json
import subprocess
import tarfile
from pathlib import Path

from paths import Json

CONFIGURATIONS: dict[str, Json] = {
    "pause": {"Cmd": ["sleep", "999999"]},
    "1": {"Cmd": ["serve"]},
    "2": {"Cmd": ["serve", "2"]},
    "plain": {"Entrypoint": ["report"]},
    "named": {"Entrypoint": ["report", "entrypoint"], "Cmd": ["cmd"], "User": "app", "WorkingDir": "/tmp"},
    "numeric": {"Entrypoint": ["report"], "User": "1234:77", "Env": ["PATH=/bin", "A=image", "IMAGE=$(A)", "HOME=/image"]},
}


def tar(entries: dict[str, bytes | str | None]) -> bytes:
    """Bytes are a file's content, a string is a link's target, and None is a directory."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as writer:
        for name, content in entries.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o1777 if name == "tmp" else 0o755
            if isinstance(content, bytes):
                entry.size = len(content)
                writer.addfile(entry, io.BytesIO(content))
            else:
                entry.type, entry.linkname = (tarfile.SYMTYPE, content) if content else (tarfile.DIRTYPE, "")
                writer.addfile(entry)
    return output.getvalue()


def archive() -> bytes:
    """In the format of `docker save`."""
    layer = tar(
        {
            **dict.fromkeys(["bin", "etc", "tmp", "data"]),
            **{f"bin/{name}": "busybox" for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split()},
            **{
                f"bin/{file.name}": file.read_bytes()
                for file in [Path("/bin/busybox"), *Path(__file__).with_name("image").iterdir()]
            },
            "etc/passwd": b"root:x:0:0::/root:/bin/sh\napp:x:1234:1235::/home/app:/bin/sh\n",
            "etc/group": b"root:x:0:\napp:x:1235:\nextra:x:55:app\n",
        }
    )
    common = {
        "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
        "os": "linux",
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    documents: dict[str, Json] = {
        f"{tag}.json": {**common, "config": {"Env": ["PATH=/bin"]} | config} for tag, config in CONFIGURATIONS.items()
    }
    documents["manifest.json"] = [
        {"Config": f"{tag}.json", "Layers": ["layer.tar"], "RepoTags": [f"probe:{tag}"]} for tag in CONFIGURATIONS
    ]
    return tar({"layer.tar": layer, **{name: json.dumps(document).encode() for name, document in documents.items()}})
