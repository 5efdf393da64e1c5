"""`forestay service uninstall` on a machine whose data directory is not the default."""

from harness import StartCluster, eventually


def test_uninstall_removes_the_pods_and_rules_of_the_saved_data_directory(start_cluster: StartCluster) -> None:
    cluster = start_cluster()
    # The machine has no systemd, so this only saves the flags.
    cluster.forestay("service", "start", "up", "--runtime=builtin", "--data-dir", cluster.data_dir)
    cluster.forestay("token", "list")
    cluster.stay("create", "deployment", "web", "--image=busybox:1", "--", "httpd", "-f", "-h", "/etc")
    eventually(lambda: cluster.run("pgrep", "-x", "httpd"))
    eventually(lambda: "forestay" in cluster.run("nft", "list", "tables").out)
    assert cluster.forestay("service", "uninstall", check=False).code != 0, "the cluster is still running"

    cluster.stop()
    cluster.forestay("service", "uninstall")
    eventually(lambda: cluster.run("pgrep", "-x", "httpd", check=False).code == 1)
    assert "forestay" not in cluster.run("nft", "list", "tables").out
    assert (cluster.data_dir / "store").is_dir()
