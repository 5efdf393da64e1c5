"""After an undo, the application works and can be released again."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from harness import Namespace, Shop, StartCluster, eventually

CHART = Path(__file__).parent / "undo_chart"
# Nothing listens on this port.
MISSING = "127.0.0.1:1/missing:1"
WAIT = ("--yes", "--wait", "--stable-for=1s")


def now() -> str:
    return datetime.now(UTC).isoformat()


def entries(ns: Namespace, *args: str) -> list[str]:
    return [line for line in ns.stay("history", *args).out.splitlines() if not line.startswith(" ")]


def statuses(ns: Namespace, release: str) -> list[str]:
    return [revision["status"] for revision in ns.helm("history", release, "-o", "json").json()]


def image(ns: Namespace, deployment: str) -> str:
    return str(ns.get(f"deployment/{deployment}")["spec"]["template"]["spec"]["containers"][0]["image"])


def config_map(name: str, color: str, **metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **metadata}, "data": {"color": color}}


def console(ns: Namespace, route: str, body: object = None) -> Any:
    verb = ["get"] if body is None else ["create", "-f", "-"]
    return ns.cluster.kubectl(*verb, "--raw", f"/ui/api/{route}&namespace={ns.name}", stdin=json.dumps(body)).json()


def break_shop(shop: Shop) -> None:
    shop.sql("create table orders as select 7")
    shop.upgrade("--set", f"db.image={MISSING},web.extraConfig=bogus;", wait=False)
    eventually(lambda: shop.ns.get("pod/db-0")["spec"]["containers"][0]["image"] == MISSING)


def test_bad_helm_upgrade_is_undone_by_name(shop: Shop) -> None:
    ns, healthy = shop.ns, now()
    break_shop(shop)
    _namespace, install, upgrade = entries(ns)
    assert "helm install of release shop (revision 1)" in install
    assert entries(ns, "--search", "BOGUS helm") == [upgrade]
    assert re.search(r"db +\?/1", ns.stay("get", "statefulset/db", "--at", healthy).out)

    lines = ns.stay("undo", "helm/shop", *WAIT).out.splitlines()
    assert re.match(r"Undo change \d+ from [-\d]+ [:\d]+ \S+ \(\w+ ago\): .* helm upgrade", lines[0])
    assert lines[1] == "5 objects will be changed, 1 deleted."
    assert ns.get("statefulset/db")["status"]["readyReplicas"] == 1
    assert eventually(lambda: shop.sql("select * from orders")) == "7"
    assert statuses(ns, "shop") == ["deployed"]
    shop.upgrade("--set", "db.image=postgres:2,web.greeting=new", wait=False)
    ns.helm("rollback", "shop")


@pytest.mark.long
def test_console_undo_brings_workloads_back(shop: Shop) -> None:
    break_shop(shop)
    plan = console(shop.ns, "undo?release=shop")
    console(shop.ns, "undo?release=shop", plan)
    eventually(lambda: console(shop.ns, "undo/wait?", plan)["verdict"].lower() == "ready", timeout=300)
    assert shop.sql("select * from orders") == "7"


@pytest.mark.long
@pytest.mark.parametrize("removal", ["uninstall", "namespace"])
def test_removed_shop_returns_with_its_data_and_password(shop: Shop, removal: str) -> None:
    ns, password = shop.ns, shop.password()
    shop.sql("create table orders as select 7")
    if removal == "uninstall":
        ns.helm("uninstall", "shop", "--wait")
    else:
        ns.kubectl("delete", "namespace", ns.name)
    plan = ns.stay("undo", "helm/shop" if removal == "uninstall" else f"namespace/{ns.name}", *WAIT).out
    assert len(plan.splitlines()) < 40
    assert [release["status"] for release in ns.helm("list", "-o", "json").json()] == ["deployed"]
    shop.upgrade("--set", "db.image=postgres:2,web.greeting=new")
    assert (shop.password(), shop.sql("select * from orders")) == (password, "7")


@pytest.mark.long
def test_wait_restarts_readers_and_reports_a_broken_result(shop: Shop) -> None:
    ns = shop.ns
    ns.kubectl("patch", "configmap/web", "-p", json.dumps({"data": {"default.conf": "server { return 200 wrong; }"}}))
    ns.kubectl("delete", "pods", "-l", "app=web")
    eventually(lambda: shop.page() == "wrong")
    assert "Restarting deployment/web" in ns.stay("undo", "configmap/web", *WAIT).out
    assert all("welcome" in shop.page() for _ in range(10))

    for name in (MISSING, "nginx:1"):
        ns.kubectl("set", "image", "deployment/web", f"*={name}")
    result = ns.stay("undo", "deployment/web", *WAIT, "--timeout=3s", check=False)
    assert result.code == 1
    assert "but deployment/web did not become ready" in result.err


def test_concurrent_releases_keep_their_own_hooks(ns: Namespace) -> None:
    def release(name: str, hook: str) -> int:
        ns.helm("install", name, CHART, "--set", "hook=true")
        return ns.helm("upgrade", name, CHART, "--wait", "--set-string", f"tag=2,hook={hook}", check=False).code

    with ThreadPoolExecutor() as pool:
        assert list(pool.map(release, ["good", "bad"], ["true", "false"])) == [0, 1]
    assert len(entries(ns, "--search", "helm")) == 4
    failed, _install = console(ns, "history?release=bad")["entries"]
    assert failed["helm"]["outcome"] == "failed"
    assert {change["object"]["name"] for change in failed["changes"]} == {"bad", "bad-hook", "bad-migrate"}

    plan = ns.stay("undo", str(failed["revision"]), "--yes").out
    assert "Helm hooks" in plan
    assert "job/" not in plan
    assert [ns.get(f"configmap/{name}-hook")["data"]["tag"] for name in ("good", "bad")] == ["2", "1"]
    assert statuses(ns, "bad") == ["deployed"]


def test_repeated_undo_steps_back_through_a_release(ns: Namespace) -> None:
    for tag in "123":
        ns.helm("upgrade", "--install", "app", CHART, "--set", f"tag={tag}")
    ns.helm("rollback", "app", "1")
    ns.helm("uninstall", "app")
    numbers = [entry.split()[0] for entry in entries(ns, "helm/app")]
    assert f"undo change {numbers[4]} first" in ns.stay("undo", numbers[1], "--yes", check=False).err
    for tag in "13":
        ns.stay("undo", "helm/app", "--yes")
        assert image(ns, "app") == f"busybox:{tag}"
    assert "also undoes the later helm upgrade" in ns.stay("undo", numbers[1], "--yes").out
    assert (image(ns, "app"), statuses(ns, "app")) == ("busybox:1", ["deployed"])
    ns.stay("undo", "helm/app", "--yes")
    assert ns.items("deployments,secrets") == []
    assert "stay history" in ns.stay("undo", "helm/app", check=False).err


@pytest.mark.long
def test_purge_is_a_separate_operation(ns: Namespace) -> None:
    for tag in "12":
        ns.helm("upgrade", "--install", "app", CHART, "--set", f"tag={tag}")
    ns.helm("uninstall", "app", "--keep-history")
    ns.helm("uninstall", "app")
    for status in ("uninstalled", "deployed"):
        ns.stay("undo", "helm/app", "--yes")
        assert statuses(ns, "app") == ["superseded", status]


def test_reinstall_includes_the_record_that_it_superseded(ns: Namespace) -> None:
    ns.helm("install", "app", CHART)
    ns.helm("uninstall", "app", "--keep-history")
    ns.helm("upgrade", "--install", "app", CHART)
    ns.stay("undo", "helm/app", "--yes")
    assert statuses(ns, "app") == ["uninstalled"]
    changes = ns.stay("history", "-o", "json").json()["changes"]
    ns.stay("undo", str(max(one["revision"] for one in changes if one.get("undo"))), "--yes")
    assert statuses(ns, "app") == ["superseded", "deployed"]
    for status in ("uninstalled", "deployed"):
        ns.stay("undo", "helm/app", "--yes")
        assert statuses(ns, "app") == [status]


def test_undo_returns_fields_to_their_manager_and_warns_of_gitops(ns: Namespace) -> None:
    def sync(color: str) -> None:
        tracking = {"argocd.argoproj.io/tracking-id": f"shop:/ConfigMap:{ns.name}/tracked"}
        ns.apply(config_map("tracked", color, annotations=tracking), "--server-side", "--field-manager=argocd-controller")

    sync("red")
    sync("blue")
    assert re.search("Argo CD.*revert the change in Git", ns.stay("undo", "configmap/tracked", "--yes").out)
    assert "this reverts an earlier undo" in ns.stay("undo", "configmap/tracked", "--dry-run").out
    sync("green")
    ns.kubectl("delete", "configmap/tracked")
    ns.stay("undo", "configmap/tracked", "--yes")
    sync("black")


def test_failed_atomic_apply_can_be_corrected(ns: Namespace) -> None:
    def release(name: str, replicas: int, *flags: str) -> int:
        manifest = ns.stay(
            "create", "deployment", "web", f"--image={name}", f"--replicas={replicas}", "--dry-run=client", "-oyaml"
        )
        return ns.stay("apply", "--server-side", "--atomic", *flags, "-f", "-", stdin=manifest.out, check=False).code

    assert release("nginx:1", 0) == 0
    assert release(MISSING, 1, "--wait", "--timeout=1s", "--stable-for=0s") == 1
    assert image(ns, "web") == "nginx:1"
    assert release("nginx:2", 0) == 0


def test_undo_leaves_the_autoscaler_alone(ns: Namespace) -> None:
    ns.kubectl("create", "deployment", "web", "--image=nginx:1", "--replicas=0")
    ns.kubectl("rollout", "pause", "deployment/web")
    before = now()
    spec = {"replicas": 1, "template": {"spec": {"containers": [{"name": "nginx", "image": "nginx:2"}]}}}
    ns.kubectl("patch", "deployment/web", "-p", json.dumps({"spec": spec}))
    ns.kubectl("autoscale", "deployment/web", "--min=2", "--max=9")
    eventually(lambda: ns.get("deployment/web")["spec"]["replicas"] == 2)
    for args in (["deployment/web", "--to", before], ["--to", before]):
        plan = ns.stay("undo", *args, "--dry-run").out
        assert re.match(r"Roll back .* to [-\d]+ [:\d]+ \S+ \(\w+ ago\)", plan)
        assert "replicas" not in plan
    ns.stay("undo", "deployment/web", "--yes")
    assert (image(ns, "web"), ns.get("deployment/web")["spec"]["replicas"]) == ("nginx:1", 2)
    assert "no workloads were checked" in ns.stay("undo", "deployment/web", "--to", before, *WAIT, check=False).err


def test_namespace_returns_with_its_password_but_without_finished_pods_and_excluded_objects(ns: Namespace) -> None:
    ns.kubectl("create", "secret", "generic", "db", "--from-literal=password=generated")
    # Ports in this part of the range are not assigned automatically.
    service = ("create", "service", "nodeport", "web", "--tcp=80", "--node-port=30019")
    ns.kubectl(*service)
    ns.kubectl("run", "drop-tables", "--image=busybox:1", "--restart=Never", "--command", "--", "true")
    eventually(lambda: ns.get("pod/drop-tables")["status"]["phase"] == "Succeeded")
    ns.kubectl("delete", "namespace", ns.name)
    undo = ("undo", f"namespace/{ns.name}", "--yes")
    with ns.cluster.namespace() as other:
        other.kubectl(*service)
        assert "--exclude services/web" in ns.stay(*undo, check=False).err
        assert "not part of this undo" in ns.stay(*undo, "--exclude=service/wbe", check=False).err
        assert "drop-tables is skipped because it would run again" in ns.stay(*undo, "--exclude=services/web").out
    assert [item["data"] for item in ns.items("secrets,pods,services")] == [{"password": "Z2VuZXJhdGVk"}]


def test_one_undo_restores_a_definition_with_its_objects(ns: Namespace) -> None:
    group = f"{ns.name}.example.com"
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": "Db", "plural": "dbs"}, "versions": [version]}
    definition = f"crd/dbs.{group}"
    ns.apply(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"dbs.{group}"},
            "spec": spec,
        }
    )

    def apply(tier: str) -> object:
        return ns.apply(
            {"apiVersion": f"{group}/v1", "kind": "Db", "metadata": {"name": "one", "labels": {"tier": tier}}}, "--server-side"
        )

    eventually(lambda: apply("a"))
    ns.kubectl("delete", definition)
    assert f"db/one in {ns.name} will be created after its CRD" in ns.stay("undo", definition, "--yes").out
    ns.stay("get", f"dbs.{group}/one")
    apply("b")
    ns.kubectl("delete", definition)


@pytest.mark.long
def test_printed_command_saves_a_claim_that_was_deleted_in_use(shop: Shop) -> None:
    shop.sql("create table orders as select 7")
    shop.ns.kubectl("delete", "pvc/data-db-0", "--wait=false")
    result = shop.ns.stay("undo", "pvc/data-db-0", "--yes", check=False)
    assert result.code == 1
    shop.ns.cluster.run("sh", "-c", re.findall("run: (.*)", result.out)[0])
    shop.wait_working()
    assert shop.sql("select * from orders") == "7"


@pytest.mark.long
def test_helm_undo_without_secret_values_is_partial(start_cluster: StartCluster) -> None:
    with start_cluster("--runtime=fake", "--no-history-secret-values").namespace() as ns:
        for tag in "12":
            ns.helm("upgrade", "--install", "app", CHART, "--set", f"tag={tag}")
        result = ns.stay("undo", "helm/app", "--yes", check=False)
        assert result.code == 1
        assert "This undo is partial" in result.out.splitlines()[1]
        assert re.search("only partly undone.*--history-secret-values.*helm rollback", result.err, re.DOTALL)
        ns.helm("rollback", "app")
