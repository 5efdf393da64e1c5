"""Conversion webhooks, admission webhooks and aggregated API servers."""

import json
from base64 import b64encode

from harness import eventually
from harness.bystander import Tenant

from .base import Request
from .https import Call, HttpsDependency


def grant_access(tenant: Tenant, group: str) -> None:
    tenant.cluster.apply(f"""
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: {group}, labels: {{rbac.authorization.k8s.io/aggregate-to-edit: "true"}}}}
rules: [{{apiGroups: [{group}], resources: ["*"], verbs: ["*"]}}]
""")


def reviewed(call: Call, **response: object) -> object:
    review = json.loads(call.body)
    uid = review.pop("request")["uid"]
    return review | {"response": {"uid": uid, **response}}


class ConversionWebhook(HttpsDependency):
    """Objects are stored as v1beta1, and the preferred version is v1."""

    port = 9001

    def install(self, tenant: Tenant) -> None:
        super().install(tenant)
        grant_access(tenant, "looms.test")
        self.cluster.apply(f"""
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: looms.looms.test}}
spec:
  group: looms.test
  scope: Namespaced
  names: {{plural: looms, kind: Loom}}
  versions:
  - {{name: v1beta1, served: true, storage: true, schema: {{openAPIV3Schema: {{type: object}}}}}}
  - {{name: v1, served: true, storage: false, schema: {{openAPIV3Schema: {{type: object}}}}}}
  conversion: {{strategy: Webhook, webhook: {{conversionReviewVersions: [v1], clientConfig: {self.client_config}}}}}
""")
        eventually(lambda: Request(self.path("v1beta1")).result(tenant))

    def path(self, version: str) -> str:
        return f"/apis/looms.test/{version}/namespaces/{self.tenant.name}/looms"

    def respond(self, call: Call) -> object:
        request = json.loads(call.body)["request"]
        objects = [item | {"apiVersion": request["desiredAPIVersion"]} for item in request["objects"]]
        return reviewed(call, result={"status": "Success"}, convertedObjects=objects)

    def nonsense(self, call: Call) -> object:
        return reviewed(call, result={"status": "Success"}, convertedObjects=[7])

    def start_work(self) -> None:
        super().start_work()
        loom = {"apiVersion": "looms.test/v1beta1", "kind": "Loom", "metadata": {"name": self.work}}
        Request(self.path("v1beta1"), loom).result(self.tenant, timeout=60)

    def request(self) -> Request:
        return Request(f"{self.path('v1')}/{self.work}")

    def check_work(self) -> None:
        self.request().result(self.tenant)


class AdmissionWebhook(HttpsDependency):
    """Labels the tenant's new Secrets."""

    port = 9002

    def install(self, tenant: Tenant) -> None:
        super().install(tenant)
        self.cluster.apply(f"""
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {{name: labeler}}
webhooks:
- name: labeler.mock.test
  clientConfig: {self.client_config}
  rules: [{{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [secrets]}}]
  namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {tenant.name}}}}}
  timeoutSeconds: 30
  sideEffects: None
  admissionReviewVersions: [v1]
""")

    def patch(self, call: Call, labels: object) -> object:
        patch = json.dumps([{"op": "add", "path": "/metadata/labels", "value": labels}])
        return reviewed(call, allowed=True, patchType="JSONPatch", patch=b64encode(patch.encode()).decode())

    def respond(self, call: Call) -> object:
        return self.patch(call, {"admitted": "yes"})

    def nonsense(self, call: Call) -> object:
        return self.patch(call, [7])

    def request(self) -> Request:
        return Request(f"/api/v1/namespaces/{self.tenant.name}/secrets", {"metadata": {"generateName": self.work}})

    def check_work(self) -> None:
        secret = self.request().result(self.tenant)
        # During a fault, any success is wrong, with or without the label.
        assert self.fault or secret["metadata"].get("labels"), "the webhook was not called"


class AggregatedApi(HttpsDependency):
    port = 9003

    def install(self, tenant: Tenant) -> None:
        super().install(tenant)
        grant_access(tenant, "ships.test")
        self.cluster.apply(f"""
apiVersion: v1
kind: Service
metadata: {{name: ships}}
spec: {{ports: [{{port: 443}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: ships, labels: {{kubernetes.io/service-name: ships}}}}
addressType: IPv4
endpoints: [{{addresses: [{self.cluster.address}]}}]
ports: [{{port: {self.port}}}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {{name: v1.ships.test}}
spec:
  group: ships.test
  version: v1
  service: {{namespace: default, name: ships}}
  insecureSkipTLSVerify: true
  groupPriorityMinimum: 100
  versionPriority: 100
""")

    def respond(self, call: Call) -> object:
        ships = {"name": "ships", "singularName": "ship", "kind": "Ship", "namespaced": True, "verbs": ["list"]}
        return {
            "/apis/ships.test/v1": {"kind": "APIResourceList", "groupVersion": "ships.test/v1", "resources": [ships]},
            self.request().path: {"apiVersion": "ships.test/v1", "kind": "ShipList", "items": []},
        }.get(call.path)

    def nonsense(self, call: Call) -> object:
        return {"resources": [{"name": "ships", "kind": 7, "verbs": "all"}]}

    def request(self) -> Request:
        return Request(f"/apis/ships.test/v1/namespaces/{self.tenant.name}/ships")

    def check_work(self) -> None:
        assert self.request().result(self.tenant).get("kind") == "ShipList"
