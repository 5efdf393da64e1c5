"""Resources that cannot be read stop only the work that needs them."""

import base64
import json

from harness import StartCluster, eventually

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: looms.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: looms, kind: Loom}
  versions:
    - {name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
    - {name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
  conversion:
    strategy: Webhook
    webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: default, name: missing}}}
"""
ROUTE = """
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web}
spec:
  parentRefs: [{namespace: kube-system, name: forestay}]
  hostnames: [web.test]
  rules:
    - filters: [{type: RequestRedirect, requestRedirect: {hostname: elsewhere.test}}]
"""
KEY = {"aescbc": {"keys": [{"name": "lost", "secret": base64.b64encode(bytes(32)).decode()}]}}


def test_cluster_works_after_a_restart_without_a_key_and_a_conversion_webhook(start_cluster: StartCluster) -> None:
    cluster = start_cluster("--runtime=fake")
    file = cluster.directory / "encryption.json"

    def configure(*keys: object) -> None:
        rules = [{"resources": ["configmaps", "serviceaccounts"], "providers": [*keys, {"identity": {}}]}]
        kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        file.write_text(json.dumps({**kind, "resources": rules}))

    def doctor() -> str:
        return cluster.stay("doctor", check=False).text

    cluster.apply(DEFINITION)
    eventually(lambda: cluster.apply({"apiVersion": "example.com/v1beta1", "kind": "Loom", "metadata": {"name": "first"}}))
    cluster.stay("create", "namespace", "broken")
    eventually(lambda: cluster.get("-n", "broken", "serviceaccount/default", "configmap/kube-root-ca.crt"))
    configure(KEY)
    cluster.restart("--runtime=fake", "--gateway=true", "--node-load-balancer=true", f"--encryption-provider-config={file}")
    for kind in ("configmap", "serviceaccount"):
        cluster.kubectl("-n", "broken", "create", kind, "lost")
    configure()
    cluster.restart()

    cluster.stay("delete", "namespace", "broken", "--wait=false")
    cluster.kubectl("create", "deployment", "web", "--image=busybox:1")
    cluster.wait_ready("deployment/web", timeout=60)
    eventually(lambda: cluster.apply(ROUTE))
    eventually(lambda: cluster.get("httproute/web").get("status"))
    eventually(lambda: "cannot decrypt" in json.dumps(cluster.get("namespace/broken")))
    eventually(lambda: "configmaps" in cluster.log_tail("cannot read a resource"))
    assert 'informer_unreadable_resource{resource="configmaps"} 1' in cluster.kubectl("get", "--raw=/metrics").out
    report = doctor()
    assert "configmaps cannot be read" in report
    assert "looms.example.com cannot be read: conversion webhook" in report

    configure(KEY)
    eventually(lambda: "broken" not in cluster.kubectl("get", "namespaces").out)
    eventually(lambda: "configmaps cannot be read" not in doctor())
