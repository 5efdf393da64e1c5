"""PostgreSQL as one pod on a replicated volume, while clients outside the guests record its commits."""

import random

import pytest
from database import TIMEOUT, Database
from harness import eventually
from virtual_machines import run_together
from volume_faults import SCENARIOS, Faults, run_scenario

SHARDS = 2
DISABLE_FENCING = "drbdsetup disk-options $(ls /sys/block | sed -n 's/^drbd//p') --fencing=dont-care"


@pytest.fixture
def database(cluster):
    database = Database(cluster)
    database.start()
    with database.writing():
        yield database


@pytest.mark.parametrize("shard", range(SHARDS))
def test_faults_lose_no_commit(database, shard, request):
    order = random.Random(request.config.getoption("--seed")).sample(list(SCENARIOS), len(SCENARIOS))
    for name in order[shard::SHARDS]:
        run_scenario(database, name)


def test_commits_are_lost_without_fencing(database):
    faults, cluster = Faults(database), database.cluster
    run_together([cluster.guests[faults.primary], cluster.guests[faults.secondary]], DISABLE_FENCING)
    database.await_commit()
    with cluster.isolated(faults.primary):
        faults.await_takeover()
        lost = eventually(database.lost_commits, TIMEOUT)
    print(f"{len(lost)} of {len(database.commits)} commits lost")


def check_process_restart(database):
    started = database.query("SELECT pg_postmaster_start_time()")
    database.cluster.guests[database.await_pair()[0]].run("systemctl restart 'forestay*.service'")
    database.await_commit()
    check_growth(database)
    assert database.query("SELECT pg_postmaster_start_time()") == started


def check_growth(database):
    desk = database.cluster.desk
    desk.run("""stay patch pvc/data-db-0 -p '{"spec": {"resources": {"requests": {"storage": "192Mi"}}}}'""")
    eventually(lambda: int(desk.run("stay exec db-0 -- df -Pm /var/lib/postgresql/data").out.split()[-5]) > 150, TIMEOUT)


def check_drain(database):
    primary, secondary = database.await_pair()
    database.cluster.desk.run(f"stay drain {primary} --ignore-daemonsets")
    database.await_commit()
    assert database.node() == secondary
    database.cluster.desk.run(f"stay uncordon {primary}")


def check_undo(database):
    desk = database.cluster.desk
    with database.stopped():
        desk.run("stay delete pvc/data-db-0")
        eventually(lambda: database.cluster.get("pv")["items"] == [], TIMEOUT)
        desk.run("stay undo pvc/data-db-0 --yes")
    database.await_commit()


def check_rebuild(database):
    faults, cluster = Faults(database), database.cluster
    cluster.cut_power(faults.primary)
    database.await_commit()
    cluster.desk.run(f"stay delete node {faults.primary}")
    assert database.await_pair() == (faults.secondary, faults.third)
    check_drain(database)


def test_maintenance_loses_no_commit(database):
    for check in (check_process_restart, check_drain, check_undo, check_rebuild):
        check(database)
        assert database.lost_commits() == [], check.__name__


def check_conversion(database):
    database.await_commit()
    database.cluster.desk.run("stay volume move data-db-0 --to-class replicated --yes")
    database.await_pair()


def check_restore_of_the_claim(database):
    desk, before = database.cluster.desk, len(database.commits)
    assert "not consistent" not in desk.run("forestay backup --backup-claims --to /var/lib/claims").text
    database.await_commit()
    with database.stopped():
        later = database.commits[-1].key
        del database.commits[before:]
        eventually(lambda: desk.run("forestay restore --from /var/lib/claims --claims default/data-db-0 --overwrite"))
    assert later not in database.query("SELECT id FROM ledger")


def check_promotion_of_a_stale_copy(database):
    faults, cluster, before = Faults(database), database.cluster, len(database.commits)
    with faults.surviving(cluster.isolated(faults.secondary)):
        cluster.cut_power(faults.primary)
    faults.expect_no_takeover()
    assert faults.primary in cluster.desk.run("stay why pvc/data-db-0", check=False).out
    del database.commits[before:]
    cluster.desk.run(f"stay volume promote data-db-0 --node {faults.secondary} --accept-data-loss")
    database.await_commit()
    cluster.power_on(faults.primary)


def check_rollback_to_before_a_switchover(database):
    """The restored record names the former primary."""
    cluster = database.cluster
    database.await_pair()
    cluster.desk.run("forestay backup --to /var/lib/objects")
    check_drain(database)
    run_together(list(cluster.masters.values()), "deploy/install --stop")
    cluster.desk.run("forestay restore --from /var/lib/objects --replace --powered-off m12,m13; deploy/install master")
    database.await_pair()


def test_recovery_keeps_the_promised_commits(cluster):
    database = Database(cluster)
    database.start("standard")
    checks = check_conversion, check_restore_of_the_claim, check_promotion_of_a_stale_copy, check_rollback_to_before_a_switchover
    with database.writing():
        for check in checks:
            check(database)
            database.await_commit()
            assert database.lost_commits() == [], check.__name__
