"""Describes the files that a container sees."""

import hashlib
import os
import stat
import subprocess
import tempfile
from pathlib import Path

# Generated entries are older. A later time is the time of unpacking.
MTIME_MAX = 1_500_000_000


def describe(layers: list[str]) -> list[str]:
    """One line for each file in an overlay of these directories, given from the top down."""
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory, "root")
        root.mkdir()
        Path(directory, "empty").mkdir()
        # Short names, because mount options are limited to one page.
        for number, layer in enumerate(layers):
            Path(directory, str(number)).symlink_to(layer)
        options = "ro,nodev,lowerdir=" + ":".join([*map(str, range(len(layers))), "empty"])
        # The newer mount API limits each option to 256 bytes.
        environment = os.environ | {"LIBMOUNT_FORCE_MOUNT2": "always"}
        subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", root], cwd=directory, env=environment, check=True)
        try:
            paths = sorted(Path(parent, name) for parent, directories, files in os.walk(root) for name in directories + files)
            # Overlayfs lists the whiteouts of a directory that exists in only one layer.
            visible = filter(os.path.lexists, paths)
            return [f"{bytes(path.relative_to(root))!r} {attributes(path, len(layers))}" for path in visible]
        finally:
            subprocess.run(["umount", root], check=True)


def attributes(path: Path, layers: int) -> str:
    found = path.lstat()
    words = [stat.filemode(found.st_mode), f"{found.st_uid}:{found.st_gid}"]
    is_directory = stat.S_ISDIR(found.st_mode)
    # A directory that an upper layer only implies has no defined time.
    if found.st_mtime < MTIME_MAX and (layers == 1 or not is_directory):
        words.append(f"mtime={found.st_mtime_ns}")
    if not is_directory:
        words.append(f"links={found.st_nlink}")
    if stat.S_ISREG(found.st_mode):
        words.append(f"size={found.st_size} sha256={hashlib.sha256(path.read_bytes()).hexdigest()[:12]}")
    if stat.S_ISLNK(found.st_mode):
        words.append(f"-> {os.readlink(bytes(path))!r}")
    names = sorted(set(os.listxattr(path, follow_symlinks=False)) - {"security.selinux"})
    return " ".join(words + [f"{name}={os.getxattr(path, name, follow_symlinks=False).hex()}" for name in names])
