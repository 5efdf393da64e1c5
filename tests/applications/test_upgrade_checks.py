"""What a machine checks before `stay upgrade` restarts it."""

from pathlib import Path

from harness import Cluster, StartCluster, eventually

FAKE = ("--runtime=fake", "--proxy-mode=recording")
STAND_IN = Path(__file__).parent / "../cluster/tests/data/stand-in-build.c"


def small_build(cluster: Cluster, directory: Path) -> Path:
    """A build that executes the binary under test."""
    program = f'-DPROGRAM="{cluster.binaries}/forestay"'
    cluster.run("cc", '-DWHEN="never"', "-DFAULT=return 1", program, STAND_IN, "-o", directory / "forestay")
    (directory / "SHA256SUMS").write_text(cluster.run("sha256sum", directory / "forestay").out)
    return directory / "forestay"


def test_kept_release_key_verifies_upgrades(start_cluster: StartCluster, tmp_path: Path) -> None:
    cluster = start_cluster(*FAKE)
    upgrade, key = ("upgrade", str(small_build(cluster, tmp_path)), "--dry-run"), tmp_path / "key"
    eventually(lambda: cluster.stay(*upgrade))

    def shell(script: str) -> None:
        cluster.run("sh", "-ec", f"cd {tmp_path}; {script}")

    generate = f"openssl genpkey -algorithm ed25519 -out {key}"
    sign = f"openssl pkeyutl -sign -rawin -inkey {key} -in SHA256SUMS -out SHA256SUMS.sig"
    shell(f"{generate}; mkdir /etc/forestay; openssl pkey -in {key} -pubout -out /etc/forestay/release.pub")
    assert "SHA256SUMS.sig" in cluster.stay(*upgrade, check=False).err
    shell(sign)
    cluster.stay(*upgrade)
    shell(f"{generate}; {sign}")
    assert "does not match any key" in cluster.stay(*upgrade, check=False).err
    shell(": >/etc/forestay/release.pub")
    assert "cannot read the release key" in cluster.stay(*upgrade, check=False).err
    cluster.restart(*FAKE, "--allow-unsigned-upgrades")
    eventually(lambda: cluster.stay(*upgrade))


def test_upgrade_stops_if_the_configuration_would_change_its_meaning(start_cluster: StartCluster, tmp_path: Path) -> None:
    config, from_0_3 = tmp_path / "c.yaml", {"FORESTAY_UPGRADE_FROM": "0.3.0"}
    config.write_text("eviction-hard: []")
    change = f"{config}:1: eviction-hard: since version 0.4"
    cluster = start_cluster(*FAKE, f"--config={config}", env=from_0_3)
    assert f"Warning: {change}" in cluster.log.read_text()
    upgrade = ("upgrade", str(small_build(cluster, tmp_path)), "--min-ready=0s")
    eventually(lambda: cluster.stay(*upgrade, "--dry-run"))
    for result in cluster.stay(*upgrade, check=False), cluster.forestay("check", "up", "-c", config, env=from_0_3, check=False):
        assert result.code == 1 and f"would change its meaning: {change}" in result.err, result.text
    assert "trying the new build" not in cluster.log.read_text()

    # The probe now asks the running binary, whose version already has the new meaning.
    (tmp_path / "installed").write_text("faster to hash than the real binary")
    cluster.env = {"FORESTAY_INSTALLED": str(tmp_path / "installed")}
    cluster.restart()
    eventually(lambda: cluster.stay(*upgrade, "--dry-run"))
    cluster.stay(*upgrade)
