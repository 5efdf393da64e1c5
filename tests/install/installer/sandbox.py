"""A disposable machine: this machine's /usr and /etc under overlays, with empty package databases.

apt, dpkg, rpm, curl and OpenSSL are real. systemctl, dnf and `forestay service` are the scripts below.
"""

import subprocess
import tempfile
from pathlib import Path

SETUP = """
mount -t tmpfs sandbox "$PWD"
cd "$PWD"
# rpm 4.20 needs the root to be a mount point.
mkdir root
mount --bind root root
for name in usr etc; do
    mkdir -p upper/$name work/$name root/$name
    mount -t overlay -o lowerdir=/$name,upperdir=upper/$name,workdir=work/$name overlay root/$name
done
cd root
for name in bin sbin lib lib64; do ln -s usr/$name $name; done
for name in usr/local etc/apt etc/systemd; do mkdir -p $name; mount -t tmpfs empty $name; done
mkdir -p dev home proc root tmp run/systemd/system etc/systemd/system/multi-user.target.wants \
    etc/apt/apt.conf.d etc/apt/preferences.d etc/apt/sources.list.d \
    var/tmp var/log/apt var/cache/apt/archives/partial var/lib/apt/lists/partial var/lib/dpkg/info var/lib/dpkg/updates
chmod 1777 tmp
for name in null urandom; do touch dev/$name; mount --bind /dev/$name dev/$name; done
mount -t proc proc proc
rm -rf etc/os-release etc/forestay etc/dpkg/dpkg.cfg.d usr/bin/forestay* usr/bin/stay usr/bin/raft-store
rm -rf usr/bin/cluster-in-vms usr/libexec/forestay usr/share/forestay
touch run/calls var/lib/dpkg/info/base.list
"""

DPKG_STATUS = """Package: base
Status: install ok installed
Version: 1
Architecture: all
Maintainer: none
Description: satisfies the dependencies
Provides: libc6 (= 99), ca-certificates, conntrack, dbus, nftables
"""

SYSTEMCTL = """
for unit; do :; done
link=/etc/systemd/system/multi-user.target.wants/$unit.service
case " $* " in
    *" is-active "*) [ -e "/run/$unit.active" ] ;;
    *" is-enabled "*) [ -e "$link" ] ;;
    " enable "*) touch "$link" ;;
    " restart "*) echo "restart $unit" >>/run/calls; touch "/run/$unit.active" ;;
    " start dbus"*) touch /run/dbus.started ;;
    " stop "*) for unit; do rm -f "/run/$unit.active"; done ;;
esac
"""

# Saves only a final --node-name. The crate forestay-service has the tests of the real command.
SERVICE = """
if [ "$1" = uninstall ]; then
    echo "forestay service uninstall" >>/run/calls
    exec test ! -e /run/cleanup-fails
fi
for flag; do :; done
case $flag in --node-name=*) echo "FLAGS=$flag" >"/etc/forestay/$2" ;; esac
systemctl enable "forestay-$2"
systemctl restart "forestay-$2"
"""

# A system that requires signatures, also of local packages.
DNF = """
for package; do :; done
case " $* " in *" --setopt=localpkg_gpgcheck=False "*) level=digest ;; *) level=all ;; esac
exec rpm --define "_pkgverify_level $level" --upgrade --nodeps --oldpackage --replacepkgs "$package"
"""


class Sandbox:
    """Its mounts disappear with the mount namespace of the tests."""

    def __init__(self, parent: Path, os_release: str) -> None:
        directory = Path(tempfile.mkdtemp(dir=parent))
        subprocess.run(["sh", "-ec", SETUP], cwd=directory, check=True)
        self.root = directory / "root"
        (self.root / "etc/os-release").write_text(os_release)
        (self.root / "var/lib/dpkg/status").write_text(DPKG_STATUS)
        self.mock("systemctl", SYSTEMCTL)
        self.mock("dnf", DNF)
        self.mock("mock-service", SERVICE)

    def mock(self, name: str, script: str) -> None:
        # In /usr/bin, because package managers reset PATH.
        path = self.root / "usr/bin" / name
        path.unlink(missing_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def run(self, script: str, succeeds: bool = True) -> str:
        result = subprocess.run(
            ["chroot", self.root, "sh", "-ec", script],
            env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "HOME": "/root"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
            check=False,
        )
        assert (result.returncode == 0) == succeeds, f"{script} exited with {result.returncode}:\n{result.stdout}"
        return result.stdout

    def take_calls(self) -> list[str]:
        """The runs of forestay and the service restarts since the last call."""
        return self.run("cat /run/calls; : >/run/calls").splitlines()

    def snapshot(self) -> dict[Path, int]:
        """The change time of each file that was written, outside the home directory."""
        trees = [self.root / name for name in ("../upper", "usr/local", "etc/systemd", "var", "run", "tmp")]
        files = (path for tree in trees for path in tree.rglob("*") if not path.is_dir())
        # Even a query touches the journal files of rpm's database.
        return {path: path.lstat().st_ctime_ns for path in files if not path.name.startswith("rpmdb.sqlite-")}
