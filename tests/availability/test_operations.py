"""Operator actions that must not cost requests or data."""

import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import consistently
from website import VIRTUAL_ADDRESS, WORKLOADS

# Keeps its connections open, and takes a second for each response.
SLOW = r"""
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: slow}
spec:
  selector: {matchLabels: {app: slow}}
  template:
    metadata: {labels: {app: slow}}
    spec:
      containers:
      - name: slow
        image: busybox:1
        command:
        - sh
        - -c
        - |
          cat >/tmp/serve <<'END'
          while read -r line; do
            [ ${#line} -gt 1 ] || { sleep 1; printf 'HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok\n'; }
          done
          END
          exec nc -ll -p 80 -e sh /tmp/serve
---
apiVersion: v1
kind: Service
metadata: {name: slow}
spec: {selector: {app: slow}, ports: [{port: 80}]}
"""


def test_requests_on_pooled_connections_to_a_dead_machine_are_repeated(site):
    def eight():
        with ThreadPoolExecutor(8) as pool:
            return list(pool.map(lambda _: site.client.fetch("slow", address=site.desk.address), range(8)))

    site.apply(SLOW)
    site.desk.run("stay rollout status daemonset/slow; stay expose service/slow --host slow.internal")
    site.until(eight)
    site.machines["m2"].cut_power()
    assert eight() == ["ok\n"] * 8


def test_pool_applies_with_a_master_down_and_node_addresses_serve_until_withdrawn(site):
    def serves(address):
        try:
            return site.client.fetch("web", address=address)
        except OSError:
            return None

    site.machines["m3"].cut_power()
    site.await_answers(*WORKLOADS)
    with site.judging("a new pool") as scores:
        printed = site.desk.run("forestay settings set load-balancer-addresses=10.0.0.100-10.0.0.101").text
        site.until(lambda: serves("10.0.0.100"))
        consistently(lambda: serves("10.0.0.1") and serves("10.0.0.2"), 5)
        site.desk.run(re.search("`(forestay settings [^`]*)`", printed)[1])
        site.until(lambda: not serves("10.0.0.1"))
        site.await_answers("web")
    assert serves("10.0.0.100")
    assert scores["web"].failures == []


def test_recover_on_an_isolated_master_needs_the_names_of_the_others(site):
    with site.desk.dropping("10.0.0.2", "10.0.0.3"):
        site.until(lambda: "isolated" in site.doctor())
        site.until(lambda: site.machines["m3"].run("stay create configmap kept --dry-run=client -o yaml | stay apply -f -"))
        refused = site.desk.run("forestay recover", check=False)
        assert refused.code == 1
        assert "--powered-off m2,m3" in refused.text
    site.settle()
    assert site.get("configmap kept")


def test_commands_of_doctor_save_and_restore_a_volume(site):
    first = site.desk
    first.run("forestay settings set volume-copies=false")
    site.until(lambda: "no schedule renews" in site.doctor() or "not in any backup" in site.doctor())
    site.until(lambda: site.follow_doctor("forestay backup --backup-claims"))
    saved = site.client.to("ledger")[:5]
    site.settle()
    site.desk = site.machines["m2"]
    first.cut_power()
    assert "forestay-backup-" in site.follow_doctor("forestay restore")
    site.await_answers("ledger")
    assert not set(saved) & set(site.client.lost_records())


def test_connection_to_a_closed_port_of_the_virtual_address_is_not_tracked(one_machine):
    one_machine.follow("Give the cluster one address")
    one_machine.until(lambda: one_machine.client.fetch("web", address=VIRTUAL_ADDRESS))
    with pytest.raises(TimeoutError):
        socket.create_connection((VIRTUAL_ADDRESS, 8080), timeout=1)
    assert one_machine.desk.run("conntrack --dump --proto tcp --dport 8080").out == ""


def test_doctor_warns_of_a_copy_on_the_same_machine(one_machine):
    one_machine.desk.run("forestay backup --backup-claims --to /var/lib/first")
    assert "on its own machine, and no schedule renews it" in one_machine.doctor()


def test_master_and_node_continue_the_pods_of_up(one_machine):
    site, before = one_machine, one_machine.containers()
    site.desk.run('deploy/install --stop; setsid forestay master >>"$LOG" 2>&1 &')
    join = site.until(lambda: site.desk.run("forestay token create --print-join-command")).out.strip()
    site.desk.run(f'setsid {join} --data-dir /var/lib/forestay/node >>"$LOG" 2>&1 &')
    site.until(lambda: site.desk.run("stay exec ledger-0 -- test -s /data/records"))
    site.await_answers(*WORKLOADS)
    assert site.containers() == before
    assert "data-ledger-0" in site.desk.run("stay volume list").out
    assert "nginx" in site.desk.run("stay image list").out
    assert site.client.lost_records() == []
