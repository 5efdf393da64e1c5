"""The installer and the uninstaller, with real packages of a recording binary. Started by tests/install/installer/run."""

import hashlib
import os
import platform
import subprocess
import threading
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from sandbox import Sandbox

RELEASES = Path(os.environ["RELEASES"])
URL = "http://127.0.0.1:8099"
OLD, NEW = "1.9.0", "1.10.0"
ARCHIVE = f"forestay-{NEW}-linux-{platform.machine()}.tar.gz"
JOIN = "node --join 127.0.0.1 --token secret --node-name=n1"

# Response bodies that replace files of the release, by name. None is a 404.
replaced: dict[str, bytes | None] = {}
# Files whose connection closes halfway.
interrupted: set[str] = set()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        path = RELEASES / self.path.lstrip("/")
        body = replaced.get(path.name, path.read_bytes())
        if body is None:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if path.name in interrupted else body)

    def log_message(self, *_: object) -> None:
        pass


def install(version: str, arguments: str = "") -> str:
    return f"curl -fsS {URL}/{version}/install.sh | sh -s -- {arguments}"


def released(name: str) -> bytes:
    return (RELEASES / NEW / name).read_bytes()


class Installer(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        replaced.clear()
        interrupted.clear()
        self.machine = Sandbox(RELEASES, "ID=arch")

    def assert_rejected(self, command: str, message: str) -> None:
        before = self.machine.snapshot()
        self.assertIn(message, self.machine.run(command, succeeds=False))
        self.assertEqual(self.machine.snapshot(), before)

    def assert_lifecycle(self, os_release: str, format_check: str) -> None:
        machine = self.machine = Sandbox(RELEASES, os_release)
        machine.run(install(OLD, JOIN))
        machine.run(format_check)
        self.assertEqual(machine.take_calls(), [f"forestay check {JOIN}", "restart forestay-node"])
        machine.run("mkdir /var/lib/forestay; echo data >/var/lib/forestay/state")

        for arguments in ("", JOIN):
            machine.run(install(NEW, arguments))
            self.assertEqual(machine.run("forestay --version"), f"forestay {NEW}\n")
            self.assertEqual(machine.take_calls(), ["forestay check node --node-name=n1", "restart forestay-node"])

        self.assertIn("older than the installed", machine.run(install(OLD), succeeds=False))
        machine.run(install(OLD, "--allow-downgrade --no-start"))
        self.assertEqual(machine.run("forestay --version"), f"forestay {OLD}\n")

        harness = "bin/cluster-in-vms libexec/forestay/vm-agent share/forestay/pytest/forestay_vms.py"
        find_harness = f"for file in {harness}; do ls /usr/$file /usr/local/$file 2>/dev/null || true; done"
        self.assertEqual(len(machine.run(find_harness).split()), 3 if platform.machine() == "x86_64" else 0)

        machine.run("forestay-uninstall")
        self.assertEqual(machine.run(find_harness), "")
        self.assertEqual(set(machine.take_calls()), {"forestay service uninstall"})
        self.assertEqual(machine.run("find /usr/bin /usr/local /etc/systemd /run -name 'forestay*' -o -name stay"), "")
        self.assertEqual(machine.run("cat /var/lib/forestay/state /etc/forestay/node"), "data\nFLAGS=--node-name=n1\n")

    def test_deb_installs_upgrades_and_uninstalls(self) -> None:
        self.assert_lifecycle("ID=ubuntu\nID_LIKE=debian", "dpkg --status forestay")

    def test_rpm_installs_upgrades_and_uninstalls(self) -> None:
        self.assert_lifecycle('ID=rocky\nID_LIKE="rhel centos fedora"', "rpm --query forestay")

    def test_archive_installs_upgrades_and_uninstalls(self) -> None:
        self.assert_lifecycle("ID=arch", "test -x /usr/local/bin/forestay")

    def test_failed_cleanup_keeps_the_binaries(self) -> None:
        self.machine.run(f"{install(NEW)}; touch /run/cleanup-fails")
        self.assertIn("still installed", self.machine.run("forestay-uninstall", succeeds=False))
        self.machine.run("forestay --version; forestay-uninstall --force; test ! -e /usr/local/bin/forestay")

    def test_dbus_starts_before_the_preflight_check(self) -> None:
        self.machine.run(f"touch /run/preflight-fails; {install(NEW)} || test -e /run/dbus.started")

    def test_upgrade_keeps_a_unit_with_edited_paths(self) -> None:
        unit = "/etc/systemd/system/forestay-node.service"
        self.machine.run(f"{install(OLD, JOIN)}; sed -i s,/var/lib/forestay,/srv, {unit}; {install(NEW)}; grep /srv/node {unit}")

    def test_upgrade_keeps_the_format(self) -> None:
        machine = Sandbox(RELEASES, "ID=debian")
        machine.run(install(OLD, "--format=archive"))
        machine.run(install(NEW))
        self.assertEqual(machine.run("/usr/local/bin/forestay --version"), f"forestay {NEW}\n")

    def test_cluster_starts_only_after_the_preflight_check_passes(self) -> None:
        self.machine.run("touch /run/preflight-fails")
        self.assertIn("preflight check failed", self.machine.run(install(NEW), succeeds=False))
        self.assertEqual(self.machine.take_calls(), ["forestay check up"])
        self.machine.run(f"rm /run/preflight-fails; {install(NEW)}")
        self.assertEqual(self.machine.take_calls(), ["forestay check up", "restart forestay-up"])

    def test_node_does_not_become_a_cluster(self) -> None:
        self.machine.run(install(NEW, JOIN))
        self.assert_rejected(install(NEW, "up"), "conflicts with up")
        self.machine.run("forestay-uninstall")
        self.machine.take_calls()
        self.assertIn("Nothing was started", self.machine.run(install(NEW)))
        self.assertEqual(self.machine.take_calls(), [])

    def test_incomplete_download_changes_nothing(self) -> None:
        self.machine.run(install(OLD))
        for name, message in ((ARCHIVE, "checksum"), ("SHA256SUMS", "signature"), ("SHA256SUMS.sig", "signature")):
            interrupted.add(name)
            self.assert_rejected(install(NEW), f"could not download {name}")
            interrupted.clear()
            replaced[name] = None
            self.assert_rejected(install(NEW), f"could not download {name}")
            replaced[name] = released(name)[:-1]
            self.assert_rejected(install(NEW), message)
            replaced.clear()

    def test_wrong_signature_changes_nothing(self) -> None:
        self.machine.run("openssl genpkey -algorithm ed25519 | openssl pkey -pubout -out /root/other.pub")
        self.assert_rejected(install(NEW, "--public-key /root/other.pub"), "signature of SHA256SUMS is invalid")
        modified = replaced[ARCHIVE] = released(ARCHIVE) + b"\0"
        replaced["SHA256SUMS"] = f"{hashlib.sha256(modified).hexdigest()}  {ARCHIVE}\n".encode()
        self.assert_rejected(install(NEW), "signature of SHA256SUMS is invalid")

    def test_upgrade_is_verified_with_the_kept_key(self) -> None:
        kept, key = "/etc/forestay/release.pub", released("release.pub").decode()
        self.machine.run(install(OLD))
        self.assertEqual(self.machine.run(f"cat {kept}"), key)
        replace_key = f"openssl genpkey -algorithm ed25519 | openssl pkey -pubout -out {kept}"
        self.machine.run(f"cp {kept} /root/key; {replace_key}")
        self.assert_rejected(install(NEW), f"This machine trusts {kept}")
        self.machine.run(f"cat /root/key >>{kept}; {install(NEW)}")
        self.assertEqual(self.machine.run(f"grep -c BEGIN {kept}"), "2\n")
        self.machine.run(f": >{kept}")
        self.assert_rejected(install(NEW), "has no Ed25519 public key")
        self.machine.run(f"{replace_key}; {install(NEW, '--public-key /root/key')}")
        self.assertEqual(self.machine.run(f"cat {kept}"), key)

    def test_saved_flags_of_0_4_are_used(self) -> None:
        saved = Path("tests/cluster/tests/data/released/482589c4/service-flags").read_text()
        self.machine.run(f"mkdir -p /etc/forestay; printf %s '{saved}' >/etc/forestay/up; {install(NEW, 'up')}")
        self.assertEqual(self.machine.take_calls()[0], "forestay check up --node-name m1 --node-labels=a=b,c=d")
        self.assertEqual(self.machine.run("cat /etc/forestay/up"), saved)

    def test_truncated_script_changes_nothing(self) -> None:
        script, before = released("install.sh").rstrip(), self.machine.snapshot()
        for length in [*range(0, len(script), 1000), *range(len(script) - 30, len(script))]:
            replaced["install.sh"] = script[:length]
            self.machine.run(f"{install(NEW)} || true")
        self.assertEqual(self.machine.snapshot(), before)

    def test_unreleased_script_needs_a_url_and_a_key(self) -> None:
        replaced["install.sh"] = Path("deploy/install.sh").read_bytes()
        self.assert_rejected(install(NEW, f"--url {URL}/{NEW}"), "pass --url and --public-key")
        self.machine.run(f"curl -fsS {URL}/{NEW}/release.pub >/root/key")
        self.machine.run(install(NEW, f"--url {URL}/{NEW}/ --public-key /root/key"))

    def test_unsupported_arguments_and_machines_are_rejected(self) -> None:
        self.assert_rejected(install(NEW, "--join 127.0.0.1"), "unknown option or role --join")
        self.assert_rejected(install(NEW, "--no-start up"), "cannot be combined")
        self.assert_rejected(install(NEW, "--format msi"), "must be deb, rpm or archive")
        self.machine.run("rmdir /run/systemd/system")
        self.assert_rejected(install(NEW), "systemd is not running")
        other = "aarch64" if platform.machine() == "x86_64" else "x86_64"
        for system, processor, message in (
            ("Darwin", "arm64", "needs Linux"),
            ("Linux", "armv7l", "no build for armv7l"),
            ("Linux", other, f"has no forestay-VERSION-linux-{other}.tar.gz"),
        ):
            self.machine.mock("uname", f'[ "$1" = -s ] && echo {system} || echo {processor}')
            self.assert_rejected(install(NEW, "--no-start"), message)


if __name__ == "__main__":
    assert os.getpid() == 1, "use tests/install/installer/run, which creates the namespaces"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    threading.Thread(target=HTTPServer(("127.0.0.1", 8099), Handler).serve_forever, daemon=True).start()
    unittest.main()
