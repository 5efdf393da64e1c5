"""Random changes by kubectl, Helm and server-side apply are undone exactly, including field owners."""

import json
import os
import random
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from harness import Namespace

CHART = Path(__file__).parent / "undo_chart"
STEPS = 8
# Zero for the default value in .cargo/config.toml.
SEED_OFFSET = (int(os.environ.get("PROPTEST_RNG_SEED", "386")) ^ 386) << 32


def snapshot(ns: Namespace) -> dict[str, Any]:
    """All declared fields and their owners."""
    objects = {}
    for item in ns.items("configmaps,secrets,services,deployments", "--show-managed-fields"):
        meta = item["metadata"]
        if meta["name"] == "kube-root-ca.crt":
            continue
        item.pop("status", None)
        meta.setdefault("annotations", {}).pop("deployment.kubernetes.io/revision", None)
        for assigned in ("uid", "resourceVersion", "creationTimestamp", "generation"):
            meta.pop(assigned, None)
        meta["managedFields"] = {
            f"{entry['manager']} {entry['operation']}": entry["fieldsV1"]
            for entry in meta.get("managedFields", [])
            if entry.get("subresource") != "status"
        }
        objects[f"{item['kind']}/{meta['name']}"] = item
    return objects


def change(ns: Namespace, rng: random.Random) -> None:
    """Runs one random command. It may fail, also halfway."""
    tag, keys = str(rng.randint(1, 3)), rng.sample("abcd", rng.randint(1, 3))
    name, target = rng.choice(["app", "other"]), rng.choice(["configmap/app", "deployment/app", "service/app"])
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": dict.fromkeys(keys, tag)}
    container = {"name": rng.choice(["main", "sidecar"]), "image": f"busybox:{tag}", "env": [{"name": keys[0], "value": tag}]}
    spec = {"template": {"spec": {"containers": [container]}}}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "app"}, "spec": spec}
    values = f"tag={tag},keys={{{','.join(keys)}}},service={rng.choice(['true', 'false'])}"
    upgrade = f"helm upgrade --install app {CHART} --history-max 3 --set {values}"
    server_side = f"kubectl apply --server-side --force-conflicts --field-manager {rng.choice(['one', 'two'])} -f -"
    commands: list[tuple[str, object]] = [
        (f"{upgrade} --server-side=true --force-conflicts", None),
        (f"{upgrade} --server-side={rng.choice(['true', 'false'])}", None),
        (rng.choice(["helm rollback app", "helm uninstall app", "helm uninstall app --keep-history"]), None),
        (server_side, config),
        (server_side, deployment),
        (f"kubectl {rng.choice(['apply', 'replace'])} -f -", config),
        (f"kubectl set {rng.choice([f'image deployment/app main=busybox:{tag}', f'env deployment/app {keys[0]}-'])}", None),
        (f"kubectl {rng.choice(['label', 'annotate'])} --overwrite {target} {keys[0]}={tag}", None),
        (f"kubectl delete {target}", None),
    ]
    line, manifest = rng.choice(commands)
    print(line, manifest, ns.tool(*line.split(), stdin=json.dumps(manifest), check=False).text[-200:])


def last_change(ns: Namespace) -> str:
    changes = ns.stay("history", "-o", "json").json()["changes"]
    return str(max(one["revision"] for one in changes if "kube-system" not in one["user"] and "system:kube-" not in one["user"]))


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 25))])
def test_undo_restores_objects_and_field_owners(ns: Namespace, seed: int) -> None:
    rng = random.Random(seed + SEED_OFFSET)
    ns.helm("install", "app", CHART)

    def undo(expected: dict[str, Any], *args: str) -> None:
        print(ns.stay("undo", "--yes", *args).text)
        assert snapshot(ns) == expected

    states = [(datetime.now(UTC).isoformat(), snapshot(ns))]
    for _ in range(STEPS):
        before = states[-1][1]
        change(ns, rng)
        after = snapshot(ns)
        if after != before:
            undo(before, last_change(ns), "--whole-command")
            undo(after, last_change(ns))
            states.append((datetime.now(UTC).isoformat(), after))
    assert len(states) > 2
    for time, state in [rng.choice(states), states[0]]:
        undo(state, "--to", time)
    ns.helm("upgrade", "app", CHART, "--set", "tag=4")


def test_undo_of_an_uninstall_restores_an_object_without_helm_annotations(ns: Namespace) -> None:
    ns.helm("install", "app", CHART)
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"a": "replaced"}}
    ns.tool("kubectl", "replace", "-f", "-", stdin=json.dumps(config))
    before = snapshot(ns)
    ns.helm("uninstall", "app")
    assert "ConfigMap/app" not in snapshot(ns)
    ns.stay("undo", "--yes", last_change(ns), "--whole-command")
    assert snapshot(ns) == before
