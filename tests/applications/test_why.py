"""`stay why` on deleted objects, Helm releases and permissions. The causes themselves are in why_cases."""

import re
from typing import Any

import pytest
from harness import Namespace, Shop, eventually

CRASH = "echo fatal: no licence key; exit 3"


def why(ns: Namespace, expected: str, *args: str) -> str:
    """Waits until the output matches a regular expression."""

    def ask() -> str:
        text = ns.stay("why", *args, check=False).text
        assert re.search(expected, text), text
        return text

    return eventually(ask)


def workload(script: str, kind: str = "Deployment", **container: Any) -> dict[str, Any]:
    containers = [{"name": "app", "image": "busybox:1", "command": ["sh", "-c", script], **container}]
    template = {"metadata": {"labels": {"app": "app"}}, "spec": {"terminationGracePeriodSeconds": 1, "containers": containers}}
    spec = {"selector": {"matchLabels": {"app": "app"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "app"}, "spec": spec}


def run_offered(ns: Namespace, verb: str, answer: str, *flags: str) -> str:
    command = re.search(rf": stay ({verb} .*) -n {ns.name}$", answer, re.MULTILINE)
    assert command, answer
    return ns.stay(*command[1].split(), *flags).text


def test_deleted_workload_is_explained_within_the_callers_permissions(ns: Namespace) -> None:
    ns.apply(workload(CRASH))
    ns.stay("create", "role", "viewer", "--verb=get,list", "--resource=pods,deployments,replicasets,events")
    ns.stay("create", "rolebinding", "viewer", "--role=viewer", "--user=ann")
    why(ns, "no licence key", "deployment/app")
    assert "licence" not in why(ns, "exited with code 3", "deployment/app", "--as=ann")
    pod = "pod/" + ns.items("pods")[0]["metadata"]["name"]

    ns.kubectl("delete", "deployment/app")
    why(ns, rf"^{pod} was deleted .* no licence key", pod)
    assert "licence" not in why(ns, "exited with code 3", pod, "--as=ann")
    why(ns, "NotFound", "deployment/app", "--as=ann")
    answer = why(ns, r"(?s)^deployment/app was deleted \w+ ago by \S+ with kubectl delete.*no licence key", "deployment/app")
    run_offered(ns, "undo", answer, "--yes")
    assert ns.get("deployment/app")


def test_outdated_configuration_is_named_with_a_gitops_warning(ns: Namespace) -> None:
    ns.stay("create", "configmap", "app", "--from-literal=COLOR=red")
    ns.stay("annotate", "configmap/app", f"argocd.argoproj.io/tracking-id=shop:/ConfigMap:{ns.name}/app")
    ns.apply(workload("exec sleep 3600", envFrom=[{"configMapRef": {"name": "app"}}]))
    why(ns, "^Nothing is wrong", "deployment/app")
    ns.stay("patch", "configmap/app", "-p", '{"data": {"COLOR": "blue"}}')
    why(ns, "still in use in pod/app-")
    answer = why(ns, r"(?s)^configmap/app was changed.*still in use in pod/app-.*Warning: .*Argo CD", "deployment/app")
    run_offered(ns, "rollout restart", answer)
    why(ns, "^Nothing is wrong", "deployment/app")


@pytest.mark.long
def test_bad_helm_upgrade_is_found_and_undone_after_its_pods_are_gone(shop: Shop) -> None:
    ns = shop.ns
    why(ns, "^No problems found")
    shop.upgrade("--set", "web.extraConfig=bogus;", wait=False)
    why(ns, "unknown directive", "deployment/web")
    ns.kubectl("delete", "pods", "-l", "app=web")
    offer = r'(?s)unknown directive "bogus".*Undo the whole helm upgrade of release shop'
    why(ns, offer)
    answer = why(ns, offer, "deployment/web")
    assert "rollout undo" not in answer
    run_offered(ns, "undo", answer, "--yes", "--wait")
    answer = why(ns, r"(?s)^No(thing is wrong| problem was found).*An earlier pod failed.*bogus", "deployment/web")
    assert "bogus" in run_offered(ns, "logs", answer)
    shop.upgrade("--set", "web.greeting=again")


@pytest.mark.long
def test_stuck_stateful_set_is_repaired_without_undoing_the_rollback(ns: Namespace) -> None:
    ns.apply(workload("exec sleep 3600", "StatefulSet"))
    ns.wait_ready("sts/app")
    ns.stay("set", "image", "sts/app", "app=127.0.0.1:1/none:1")
    run_offered(ns, "undo", why(ns, r"(?s)127.0.0.1:1/none:1.*stay undo", "sts/app"), "--yes")
    answer = why(ns, "^pod/app-0 still has an old template", "sts/app")
    assert "stay undo" not in answer
    run_offered(ns, "delete", answer)
    why(ns, "^Nothing is wrong", "sts/app")


@pytest.mark.long
def test_overfull_and_deleted_claims_are_reported_for_their_workload(ns: Namespace) -> None:
    script = "dd if=/dev/zero of=/data/rows bs=1M count=3; exec sleep 3600"
    app = workload(script, "StatefulSet", volumeMounts=[{"name": "data", "mountPath": "/data"}])
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    app["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    ns.apply(app)
    for target in ["pvc/data-app-0", "sts/app"]:
        why(ns, r'^The claim "data-app-0" is full: it is using \dMi of 1Mi', target)
    ns.kubectl("delete", "pvc/data-app-0", "--wait=false")
    assert "Undo: " not in why(ns, r'(?s)^The claim "data-app-0" is marked for deletion.*To keep its data', "sts/app")
