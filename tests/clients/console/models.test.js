// The pure parts of the console.

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { DAEMON_SETS, DEPLOYMENTS, HTTP_ROUTES, INGRESSES, JOBS, PODS, REPLICATION_CONTROLLERS, pathOf } from "./assets/js/api/resources.js";
import { changes, diff, merge } from "./assets/js/model/diff.js";
import { hostsFor, routeOf } from "./assets/js/model/gateway.js";
import { pathThrough } from "./assets/js/model/graph.js";
import { LogBuffer } from "./assets/js/model/log.js";
import { manifestOf } from "./assets/js/model/manifest.js";
import { applications } from "./assets/js/model/map.js";
import { fullDisks } from "./assets/js/model/node.js";
import { summary } from "./assets/js/model/pod.js";
import { amount, bytes, display } from "./assets/js/model/quantity.js";
import { decodeRecord, releasesOf } from "./assets/js/model/release.js";
import { pageFor } from "./assets/js/model/remedy.js";
import { route, schemeOf } from "./assets/js/model/route.js";
import { decoded, masked } from "./assets/js/model/secret.js";
import { span } from "./assets/js/model/time.js";
import { changesOf, histogram, ofEvent } from "./assets/js/model/timeline.js";
import { variablesOf } from "./assets/js/model/variables.js";
import { overall, verdictsOf, withVerdict } from "./assets/js/model/verdict.js";
import { deploymentRevisions, health, labelsOf, podsByWorkload, progress, undo } from "./assets/js/model/workload.js";
import { decodeFile, documents, fieldAt, onlyItem, podTemplateOf, statusOf, withoutManagedFields } from "./assets/js/model/yaml.js";

const pod = (status, spec = {}, metadata = {}) => ({
  metadata: { name: "web", ...metadata },
  spec: { containers: [{ name: "a" }], ...spec },
  status: { phase: "Running", ...status },
});
const words = (...given) => {
  const { word, ready, total, mood } = summary(pod(...given));
  return `${word} ${ready}/${total} ${mood}`;
};

test("pods have the status that kubectl prints", () => {
  const running = { name: "a", ready: true, state: { running: {} } };
  const waiting = (reason) => ({ name: "a", state: { waiting: { reason } } });
  const ended = (exitCode, reason) => ({ name: "a", state: { terminated: { exitCode, reason } } });
  assert.equal(words({ containerStatuses: [running] }), "Running 1/1 good");
  assert.equal(words({ containerStatuses: [waiting("CrashLoopBackOff")] }), "CrashLoopBackOff 0/1 bad");
  assert.equal(words({ containerStatuses: [ended(137)] }), "ExitCode:137 0/1 bad");
  assert.equal(words({ phase: "Succeeded", containerStatuses: [ended(0, "Completed")] }), "Completed 0/1 done");
  assert.equal(words({ containerStatuses: [running] }, {}, { deletionTimestamp: "2026-01-01T00:00:00Z" }), "Terminating 1/1 busy");
  const initial = { initContainers: [{ name: "i" }, { name: "j" }] };
  assert.equal(words({ phase: "Pending", initContainerStatuses: [ended(0), waiting("PodInitializing")] }, initial), "Init:1/2 0/1 busy");
  assert.equal(words({ phase: "Pending", initContainerStatuses: [ended(2, "Error")] }, initial), "Init:Error 0/1 bad");
  const conditions = [{ type: "PodScheduled", status: "False", reason: "Unschedulable" }];
  assert.equal(words({ phase: "Pending", conditions }), "Pending 0/1 bad");
});

test("a rollout says what is missing", () => {
  const text = (resource, spec, status) => {
    const { text, mood } = progress(resource, { metadata: { name: "web", generation: 2 }, spec, status: { observedGeneration: 2, ...status } });
    return `${text} (${mood})`;
  };
  const counts = { replicas: 3, updatedReplicas: 3, readyReplicas: 3 };
  assert.equal(text(DEPLOYMENTS, { replicas: 3 }, counts), "All pods are ready (good)");
  assert.equal(text(DEPLOYMENTS, { replicas: 3 }, { ...counts, updatedReplicas: 1 }), "1 of 3 pods are updated (busy)");
  assert.equal(text(DEPLOYMENTS, { replicas: 3 }, { ...counts, replicas: 4 }), "1 old pods remain (busy)");
  assert.equal(text(DEPLOYMENTS, { replicas: 3 }, { ...counts, observedGeneration: 1 }), "Waiting for the controller (busy)");
  assert.equal(text(DEPLOYMENTS, { replicas: 3, paused: true }, counts), "Paused (busy)");
  const daemon = { desiredNumberScheduled: 2, numberReady: 1, updatedNumberScheduled: 2 };
  assert.equal(text(DAEMON_SETS, {}, daemon), "1 of 2 pods are not ready (busy)");
  const conditions = [{ type: "Failed", status: "True", message: "too many failures" }];
  assert.equal(text(JOBS, {}, { conditions }), "too many failures (bad)");
});

test("a workload with broken pods says what breaks them", () => {
  const owned = (uid, owner) => ({ uid, ownerReferences: owner ? [{ controller: true, uid: owner }] : [] });
  const deployment = { metadata: { name: "web", uid: "1" }, spec: { replicas: 2 }, status: { replicas: 2, updatedReplicas: 2, readyReplicas: 1 } };
  const set = { metadata: { name: "web-1", ...owned("2", "1") } };
  const waiting = { name: "a", state: { waiting: { reason: "ImagePullBackOff" } } };
  const pods = [
    pod({ phase: "Pending", containerStatuses: [waiting] }, {}, owned("3", "2")),
    pod({ containerStatuses: [{ name: "a", ready: true, state: { running: {} } }] }, {}, owned("4", "2")),
    pod({}, {}, owned("5")),
  ];
  const mine = podsByWorkload(pods, [deployment, set]);
  assert.deepEqual([...mine].map(([uid, { length }]) => `${uid}: ${length}`), ["2: 2", "1: 2"]);
  const { text, mood } = health(DEPLOYMENTS, deployment, mine.get("1"));
  assert.equal(`${text} (${mood})`, "ImagePullBackOff in 1 of 2 pods (bad)");
  assert.equal(health(DEPLOYMENTS, deployment, pods.slice(1)).text, "1 of 2 pods are not ready");
  assert.deepEqual(labelsOf(DEPLOYMENTS, { spec: { selector: { matchLabels: { app: "web" } } } }), { app: "web" });
  assert.deepEqual(labelsOf(REPLICATION_CONTROLLERS, { spec: { selector: { app: "web" } } }), { app: "web" });
});

test("a remedy leads to the page that does the same", () => {
  const address = (command) => {
    const { path, query } = pageFor(command) ?? { path: [], query: {} };
    return [...path, ...Object.entries(query).flatMap(([name, value]) => (value ? `${name}=${value}` : []))].join(" ");
  };
  assert.equal(address("stay logs pod/web -n shop -c app --previous"), "logs namespace=shop pod=web container=app previous=yes");
  assert.equal(address("stay logs --deleted web -n shop"), "logs namespace=shop pod=web deleted=yes");
  assert.equal(address("stay edit deployment/web -n shop"), "yaml apps v1 deployments shop web");
  assert.equal(address("stay rollout undo deployment/web -n shop"), "workloads deployments shop web");
  assert.match(address("stay create secret generic keys --from-literal=KEY=VALUE -n shop"), /^apply text=.*kind: Secret\n.*\n {2}name: keys\n {2}namespace: shop\nstringData:/s);
  assert.match(address("stay create configmap look -n shop --from-literal=color=VALUE --from-literal=no=VALUE"), /\ndata:\n {2}"color": VALUE\n {2}"no": VALUE\n$/);
  assert.equal(address("stay get pods -n shop"), "");
  assert.equal(address("ssh n1 systemctl restart docker"), "");
});

test("a roll back restores the template and its cause, and not the hash", () => {
  const deployment = { metadata: { name: "web", uid: "1", annotations: { "deployment.kubernetes.io/revision": "2", "kubernetes.io/change-cause": "new" } } };
  const set = (revision, image) => ({
    metadata: { name: `web-${revision}`, annotations: { "deployment.kubernetes.io/revision": revision }, ownerReferences: [{ controller: true, uid: "1" }] },
    spec: { template: { metadata: { labels: { app: "web", "pod-template-hash": "x" } }, spec: { containers: [{ name: "a", image }] } } },
  });
  const [current, old] = deploymentRevisions(deployment, [set("1", "web:1"), set("2", "web:2"), { metadata: { name: "other" } }]);
  assert.deepEqual([current.number, current.isCurrent, old.number, old.images], [2, true, 1, ["web:1"]]);
  const { body } = undo(DEPLOYMENTS, deployment, old);
  assert.deepEqual(body[0].value.metadata.labels, { app: "web" });
  assert.deepEqual(body[1], { op: "remove", path: "/metadata/annotations/kubernetes.io~1change-cause" });
});

test("differences are shortest, and lead from one text to the other", () => {
  let seed = 1;
  const random = (below) => (seed = (seed * 1103515245 + 12345) % 2147483648) % below;
  const text = () => Array.from({ length: random(12) }, () => "abcd"[random(4)]);
  for (let round = 0; round < 1000; round++) {
    const [old, fresh] = [text(), text()];
    const found = changes(old, fresh);
    const result = [];
    let at = 0;
    for (const { from, to, lines } of found) {
      result.push(...old.slice(at, from), ...lines);
      at = to;
    }
    assert.deepEqual([...result, ...old.slice(at)], fresh);
    const common = old.map(() => 0);
    const longest = fresh.reduce((row, letter) => {
      let before = 0;
      return old.map((other, x) => {
        const value = other === letter ? before + 1 : Math.max(row[x], x ? common[x - 1] : 0);
        before = row[x];
        return (common[x] = value);
      });
    }, old.map(() => 0));
    const edits = found.reduce((sum, { from, to, lines }) => sum + to - from + lines.length, 0);
    assert.equal(edits, old.length + fresh.length - 2 * (longest.at(-1) ?? 0), `${old} ${fresh}`);
  }
  const lines = diff("a\nb\nc\n", "a\nB\nc\n").flat().map(({ kind, text }) => `${kind} ${text}`);
  assert.deepEqual(lines, ["same a", "removed b", "added B", "same c"]);
  assert.deepEqual(diff("", "a\n").flat().map(({ kind }) => kind), ["added"]);
});

test("changes of two people are merged, or stand beside one another", () => {
  assert.deepEqual(merge("a\nb\nc\nd\n", "A\nb\nc\nd\n", "a\nb\nc\nD\n"), { text: "A\nb\nc\nD\n", conflicts: 0 });
  const { text, conflicts } = merge("a\nb\nc\n", "a\nx\nc\n", "a\ny\nc\n");
  assert.equal(conflicts, 1);
  assert.equal(text, "a\n<<<<<<< yours\nx\n=======\ny\n>>>>>>> on the server\nc\n");
});

const YAML = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: "web"
  managedFields:
  - fieldsV1:
      f:spec: {}
    manager: x
  namespace: shop # a comment
spec:
  template:
    spec:
      containers:
      - name: a
        command:
        - |
          name: no field
        ima
`;

test("the field at the cursor is found in YAML", () => {
  const at = (text) => fieldAt(YAML, YAML.indexOf(text) + text.length);
  const containers = ["spec", "template", "spec", "containers"];
  assert.deepEqual(at("      - name: a"), { parent: containers, word: "name" });
  assert.deepEqual(at("        ima"), { parent: containers, word: "ima" });
  assert.deepEqual(at("  namespace"), { parent: ["metadata"], word: "namespace" });
  const [{ kind, namespace, name }, other] = documents(`${YAML}---\nkind: Pod\nmetadata: {name: x, namespace: y}\n`);
  assert.deepEqual([kind, namespace, name], ["Deployment", "shop", "web"]);
  assert.deepEqual([other.kind, other.namespace, other.name], ["Pod", "y", "x"]);
});

test("managed fields are left out, and nothing else", () => {
  const lines = YAML.split("\n");
  assert.equal(withoutManagedFields(YAML), [...lines.slice(0, 4), ...lines.slice(8)].join("\n"));
  assert.equal(withoutManagedFields("a: 1\n"), "a: 1\n");
});

test("a request's path says where it breaks", () => {
  const service = { metadata: { name: "web", namespace: "shop" }, spec: { clusterIP: "10.96.0.2", selector: { app: "web" }, ports: [{ port: 80, targetPort: "http" }] } };
  const slice = (ready) => ({
    metadata: { name: "s", labels: { "kubernetes.io/service-name": "web" } },
    endpoints: [{ addresses: ["10.244.0.2"], conditions: { ready }, targetRef: { kind: "Pod", name: "web" } }],
    ports: [{ port: 8080 }],
  });
  const labelled = (ports) => pod({}, { containers: [{ name: "a", ports }] }, { labels: { app: "web" } });
  const problem = (slices, pods) => route(service, slices, pods, []).steps.at(-1).problem;
  assert.equal(problem([slice(true)], [labelled([{ name: "http" }])]), "");
  assert.match(problem([slice(false)], [labelled([{ name: "http" }])]), /^None of the 1 pods/);
  assert.match(problem([], [labelled([])]), /no container .* port named http/i);
  assert.match(problem([], []), /^No pod has the labels app=web/);
  assert.deepEqual(route(service, [slice(true)], [], []).backends[0].address, "10.244.0.2:8080");
  // Nodes reach API servers without endpoints.
  const api = { metadata: { name: "kubernetes", namespace: "default" }, spec: { clusterIP: "10.96.0.1", ports: [{ port: 443, targetPort: 6443 }] } };
  assert.deepEqual(route(api, [], [], []).steps.filter(({ problem }) => problem), []);
  // They answer DNS queries themselves, unless the Service selects pods.
  const dns = (/** @type {object} */ spec) => route({ metadata: { name: "kube-dns", namespace: "kube-system" }, spec }, [], [], []).steps.at(-1).problem;
  assert.equal(dns({}), "");
  assert.match(dns({ selector: { app: "coredns" } }), /^No pod has the labels/);
});

test("ports for browsers are known", () => {
  const schemes = [{ port: 80 }, { port: 443 }, { name: "https-admin", port: 9443 }, { name: "web", port: 1234 }, { name: "redis", port: 6379 }].map(schemeOf);
  assert.deepEqual(schemes, ["http", "https", "https", "http", ""]);
});

test("logs of several containers are in the order of their times", () => {
  const buffer = new LogBuffer();
  const log = (source, after = "") => ({ source, partial: "", last: "", after });
  const [a, b] = [log("a"), log("b")];
  buffer.add(a, "2026-01-01T00:00:01Z one\n2026-01-01T00:00:03Z th");
  buffer.add(b, "2026-01-01T00:00:02.5Z \x1b[31mtwo\x1b[0m\n");
  buffer.add(a, "ree\n");
  assert.deepEqual(buffer.lines.map(({ text }) => text), ["one", "two", "three"]);
  // Opened again, it repeats its last line.
  buffer.add(log("a", a.last), "2026-01-01T00:00:03Z three\n2026-01-01T00:00:04Z four\n");
  assert.deepEqual(buffer.matching("O").map(({ text }) => text), ["one", "two", "four"]);
});

test("the pod template of a revision is cut out of its YAML, without what controllers add", () => {
  const template = "metadata:\n  labels:\n    app: web\nspec:\n  containers:\n  - args:\n    - |\n      a\n\n      $patch: b";
  const indented = (text, columns) => text.replace(/^(?=.)/gm, " ".repeat(columns));
  const hashed = template.replace("app: web", "app: web\n    pod-template-hash: c98");
  assert.equal(podTemplateOf(`spec:\n  template:\n${indented(hashed, 4)}\nstatus:\n  replicas: 0\n`), template);
  assert.equal(podTemplateOf(`data:\n  spec:\n    template:\n      $patch: replace\n${indented(template, 6)}\n`), template);
  assert.equal(podTemplateOf("data: {}\n"), "");
});

test("a disk is nearly full before its kubelet evicts pods, and not while much is left", () => {
  const disk = (available, capacity, more) => ({ availableBytes: available * 2 ** 30, capacityBytes: capacity * 2 ** 30, ...more });
  const told = (fs, imageFs = fs, node = {}) => fullDisks(node, { fs, runtime: { imageFs } }).join(" ").replaceAll("\u00a0", " ");
  assert.equal(told(disk(4, 20)), "The disk is 80 % full: 4 GiB of 20 GiB are left.");
  assert.match(told(disk(100, 1000)), /90 % full/);
  assert.match(told(disk(0, 20)), /100 % full/);
  assert.deepEqual([disk(5, 20), disk(150, 1000), disk(15, 20, { inodes: 0, inodesFree: 0 }), {}].map((fs) => told(fs)), ["", "", "", ""]);
  assert.equal(told(disk(15, 20), disk(1, 50)), "The disk for images is 98 % full: 1 GiB of 50 GiB are left.");
  assert.match(told(disk(15, 20, { inodes: 100, inodesFree: 8 })), /inodes: 92 %/);
  const short = { status: { conditions: [{ type: "DiskPressure", status: "True" }] } };
  assert.match(told(disk(10, 20), undefined, short), /50 % full/);
  assert.deepEqual(fullDisks(short), []);
});

test("the time line has events and what people changed", () => {
  const event = { metadata: { name: "e" }, type: "Warning", reason: "BackOff", lastTimestamp: "2026-01-01T00:00:30Z", involvedObject: { kind: "Pod", name: "web" } };
  const managedFields = [
    { manager: "kubectl", operation: "Update", time: "2026-01-01T00:00:10Z" },
    { manager: "kube-controller-manager", operation: "Update", time: "2026-01-01T00:00:20Z" },
  ];
  const changes = changesOf("Deployment", { metadata: { name: "web", managedFields } });
  assert.deepEqual(changes.map(({ text }) => text), ["Changed with the program kubectl"]);
  const bars = histogram([ofEvent(event), ...changes], Date.parse("2026-01-01T00:01:00Z"), 60_000, 2);
  assert.deepEqual(bars, [{ Normal: 0, Warning: 0, Change: 1 }, { Normal: 0, Warning: 1, Change: 0 }]);
});

test("amounts, ages and paths are written as Kubernetes does", () => {
  assert.deepEqual(["100m", "2", "1Ki", "1.5G", "1e3", undefined].map(amount), [0.1, 2, 1024, 1.5e9, 1000, 0]);
  assert.deepEqual([display("cpu", 0.25), display("memory", 2 ** 31), bytes(10)], ["250m", "2 GiB", "10 B"]);
  assert.deepEqual([5, 130, 7200, 3600 * 5 + 60, 86_400 * 3].map(span), ["5s", "2m10s", "120m", "5h1m", "3d"]);
  assert.equal(pathOf(PODS, "a b", "web", "log"), "api/v1/namespaces/a%20b/pods/web/log");
  assert.equal(pathOf(DEPLOYMENTS), "apis/apps/v1/deployments");
});

test("the message of a refusal is read in each form of YAML that the server writes", () => {
  const forms = [["plain", "plain"], ["'a: ''b'''", "a: 'b'"], ['"a\\tb"', "a\tb"], ["|-\n  a\n\n    b", "a\n\n  b"]];
  for (const [written, message] of forms) {
    assert.deepEqual(statusOf(`details:\n  message: other\nmessage: ${written}\nreason: Invalid\n`), { message, reason: "Invalid" });
  }
});

test("a line has a gap where samples are missing", () => {
  const points = [[0, 0], [10, 5], [90, 10]].map(([time, value]) => ({ time, value }));
  assert.equal(pathThrough(points, { from: 0, to: 100, top: 10, gap: 20 }).line, "M0.0 100.0h0L10.0 50.0M90.0 0.0h0");
});

test("the item of a List keeps its texts", () => {
  const list = "apiVersion: v1\nitems:\n- data:\n    a: |\n      one\n\n      two\n  kind: ConfigMap\nkind: List\n";
  assert.equal(onlyItem(list), "data:\n  a: |\n    one\n\n    two\nkind: ConfigMap");
  assert.equal(onlyItem("apiVersion: v1\nitems: []\nkind: List\n"), "");
});

test("workloads that share a ConfigMap are one application, and many pods are counted", () => {
  const workload = (name, spec) => ({ resource: DEPLOYMENTS, workload: { metadata: { name, uid: name }, spec: { template: { metadata: { labels: { app: name } }, spec } } } });
  const shared = { containers: [{ envFrom: [{ configMapRef: { name: "both" } }] }] };
  const pods = Array.from({ length: 8 }, (_, at) => ({ metadata: { name: `a-${at}`, labels: { at: `${at}` }, ownerReferences: [{ controller: true, uid: "a" }] }, status: { phase: "Succeeded" } }));
  const found = applications({
    routes: [],
    autoscalers: [],
    claims: [],
    services: [{ metadata: { name: "b" }, spec: { selector: { app: "b" } } }, { metadata: { name: "last" }, spec: { selector: { at: "7" } } }],
    workloads: [workload("a", shared), workload("b", shared), workload("c", { volumes: [{ secret: { secretName: "key", optional: true } }] })],
    pods,
    isMissing: () => true,
  });
  const shown = found.map(({ boxes }) => boxes.filter(({ kind }) => kind !== "Pod").map(({ name, column, row, mood }) => `${name} ${column},${row}${mood === "bad" ? "!" : ""}`));
  assert.deepEqual(shown, [["b 0,0", "last 0,1", "b 1,0", "a 1,1", "both 2,0!", "and 2 more pods 2,7"], ["c 0,0", "key 1,0"]]);
});

test("files are decoded from UTF-8 or UTF-16, and other encodings are rejected", () => {
  for (const bytes of [[0xc3, 0xa9], [0xef, 0xbb, 0xbf, 0xc3, 0xa9], [0xff, 0xfe, 0xe9, 0], [0xfe, 0xff, 0, 0xe9]]) {
    assert.equal(decodeFile("a.yaml", new Uint8Array(bytes)), "é");
  }
  assert.throws(() => decodeFile("a.yaml", new Uint8Array([0xe9, 0x0a])), /a\.yaml is not valid UTF-8/);
});

test("masking covers block values, explicit keys and all annotations that could hold a value", () => {
  const yaml = "data:\n  ? long\n  : LEAK\n  '1': LEAK\nkind: Secret\nmetadata:\n  annotations:\n    copy: |\n      LEAK: a\n\n      LEAK\n    meta.helm.sh/release-name: shop\n  name: db\n";
  const expected = "data:\n  # *\n  '1': *\nkind: Secret\nmetadata:\n  annotations:\n    copy: *\n    meta.helm.sh/release-name: shop\n  name: db\n";
  assert.equal(masked(yaml).replace(/•+/g, "*"), expected);
  assert.deepEqual(["w6k=", "/w=="].map((value) => decoded(value).text), ["é", "/w=="]);
});

test("the gateway's report cannot choose a link's target or add elements", () => {
  const ready = { name: "shop.test", certificate: "Ready", expires: "2999-01-02T00:00:00Z" };
  const shown = (report, host = "shop.test", path = "/") => {
    const annotations = { "forestay.dev/gateway-status": JSON.stringify(report && { programmed: true, httpPort: 80, httpsPort: 443, hosts: [ready], ...report }) };
    return routeOf(INGRESSES, { metadata: { annotations }, spec: { rules: [{ host, http: { paths: [{ path, backend: {} }] } }] } }, []);
  };
  const urls = (...input) => shown(...input).hosts.map(({ url }) => url).join();
  assert.equal(urls({ httpsPort: 8443 }, "shop.test", "/cart"), "https://shop.test:8443/cart");
  assert.equal(urls({}, "shop.test", "@other.test"), "https://shop.test");
  assert.equal(urls({ httpsPort: "1@other.test" }), "http://shop.test");
  assert.equal(urls({ hosts: [{ ...ready, name: "other.test" }] }), "");
  assert.equal(urls({ hosts: [{ ...ready, name: "*.shop.test" }] }, "*.shop.test"), "");
  assert.deepEqual(shown({ warnings: [{ tag: "a", props: {}, children: [] }] }).warnings, [""]);
  for (const report of [null, { hosts: [null] }]) assert.equal(shown(report).text, "Not accepted by any controller");
  assert.match(shown({}).hosts[0].certificate.text, /^Expires 2999-01-02/);
  assert.equal(shown({ hosts: [{ ...ready, expires: "2001-01-01T00:00:00Z" }] }).text, "No valid certificate");
});

test("a route on another Gateway takes its URL from the listener and its status from conditions", () => {
  const gateway = { metadata: { name: "own" }, spec: { listeners: [{ protocol: "HTTP", port: 8080 }] } };
  const status = { parents: [{ conditions: [{ type: "ResolvedRefs", status: "False", message: "no such port" }] }] };
  const { hosts, text } = routeOf(HTTP_ROUTES, { metadata: {}, spec: { hostnames: ["a.test"], parentRefs: [{ name: "own" }] }, status }, [gateway]);
  assert.deepEqual([hosts[0].url, text], ["http://a.test:8080", "no such port"]);
});

test("Helm revisions sort numerically, and records are bounded and reduced to text", async () => {
  const records = ["9", "10", "x"].map((version) => ({ metadata: { labels: { name: "shop", version } } }));
  assert.deepEqual(releasesOf(records)[0].revisions.map(({ number }) => number), [10, 9]);
  const decode = (content) => decodeRecord(gzipSync(content).toString("base64"));
  assert.equal((await decode('{"info": {"description": {"tag": "a"}}}')).description, "");
  await assert.rejects(decode(Buffer.alloc(33 * 2 ** 20)), /exceeds 32 MiB/);
});

test("the Deploy form quotes variables and rejects incomplete input", () => {
  const manifest = (fields) => manifestOf({ name: "a", image: "a:1", replicas: 1, port: 0, variables: "", mountPath: "", host: "", ...fields });
  assert.match(manifest({ variables: "# note\r\nA=b=c: }\r\n\r\nB=" }), /- \{name: "A", value: "b=c: \}"\}\n +- \{name: "B", value: ""\}\n$/);
  assert.throws(() => manifest({ variables: "A=1\nB" }), /Line 2/);
  assert.throws(() => manifest({ host: "a.test" }), /requires a container port/);
});

test("only a complete check with a working verdict is green", () => {
  const moodOf = (found) => withVerdict({ mood: "good", text: "Ready" }, found).mood;
  const [working, unknown, warning, failing] = ["working", "unknown", "warning", "failing"].map((verdict) => ({ verdict, requests: verdict }));
  assert.deepEqual([working, unknown, warning, failing, undefined].map(moodOf), ["good", "done", "busy", "bad", "done"]);
  const releases = [[unknown, working], [{ verdict: "working" }, unknown], [working, undefined], [working, undefined, failing]];
  assert.deepEqual(releases.map(overall).map(moodOf), ["good", "done", "done", "bad"]);
  const object = { kind: "Pod", name: "web" };
  assert.deepEqual([[], ["logs"]].map((unreadable) => moodOf(verdictsOf({ verdicts: [{ object, ...working }], unreadable })("Pod", object))), ["good", "done"]);
});

test("variables follow precedence, hide credentials and are bounded", () => {
  const env = [{ name: "A", value: "own" }, { name: "DB", value: "postgres://app:x@db" }, { name: "DB_PASSWORD", value: "x" }];
  const envFrom = [{ configMapRef: { name: "settings" } }, { prefix: "S_", secretRef: { name: "login" } }];
  const dataOf = () => ({ A: "shared", B: "shared" });
  const shown = variablesOf({ env, envFrom }, dataOf).variables.map(({ name, value }) => `${name}=${value.replace(/•+/, "masked")}`);
  assert.deepEqual(shown, ["A=own", "B=shared", "DB=masked", "DB_PASSWORD=masked", "S_*=masked"]);
  assert.ok(variablesOf({ envFrom: Array(2000).fill(envFrom[0]) }, dataOf).isTruncated);
});

test("a backend's URL has its own host and path", () => {
  const rule = (host, path, name) => ({ host, http: { paths: [{ path, backend: { service: { name } } }] } });
  const rules = [rule("a.test", "/", "web"), rule("a.test", "/api", "api"), rule("b.test", "/", "web")];
  const found = routeOf(INGRESSES, { metadata: { name: "site" }, spec: { rules } }, []);
  assert.deepEqual(hostsFor(found, ({ name }) => name === "api").map(({ url }) => url), ["http://a.test/api"]);
});
