// The TypeScript package on the cluster of $KUBECONFIG. ./gen has buf's output, and $OTHER_CA is an unrelated CA's file.
// $EXPIRED is a file with an expired client certificate and its key.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { after, test } from "node:test";

import { create } from "@bufbuild/protobuf";
import { Client, configFromKubeconfig, customResource, type PatchOptions, type TransactionError } from "forestay";
import { JobSchema } from "forestay/batch/v1";
import { ConfigMapSchema, NamespaceSchema, NodeSchema, PodTemplateSchema, SecretSchema } from "forestay/core/v1";
import { CSIDriverSchema } from "forestay/storage/v1";

import { Objects } from "./gen/forestay/api/v1/objects_pb.js";
import { ConfigMapSchema as GeneratedSchema } from "./gen/k8s/api/core/v1_pb.js";

const Thing = customResource<{ spec?: { on: boolean }; status?: Record<string, number> }>({
  apiVersion: "test.example.com/v1", kind: "Thing", plural: "things",
});
const config = { ...configFromKubeconfig(), namespace: "verbs" };
const client = await Client.connect(config);
await client.create(NamespaceSchema, { metadata: { name: config.namespace } });
after(() => client.close());

/** Collects the first word of each warning from now on. */
function collectWarnings(): string[] {
  const warnings: string[] = [];
  client.onWarning = (warning) => warnings.push(warning.replace(/:? .*/, ""));
  return warnings;
}

test("applying false uncordons a node, and warns if it cannot be sent", async () => {
  const warnings = collectWarnings();
  const name = (await client.list(NodeSchema))[0]?.metadata?.name ?? "";
  const node = { metadata: { name }, spec: { unschedulable: false } };
  await client.patch(NodeSchema, name, { spec: { unschedulable: true } });
  assert((await client.apply(NodeSchema, { ...node, spec: {} }, { force: true })).spec?.unschedulable);
  await client.apply(NodeSchema, create(NodeSchema, node), { force: true });
  assert(!(await client.apply(NodeSchema, node, { force: true })).spec?.unschedulable);
  assert.deepEqual(warnings, ["spec.unschedulable"]);
});

test("zeros assigned to a received message are applied", async () => {
  const containers = [{ name: "a", image: "a", tty: true, workingDir: "/a", args: ["a"] }];
  await client.create(PodTemplateSchema, { metadata: { name: "assigned" }, template: { spec: { containers } } });
  const stored = await client.get(PodTemplateSchema, "assigned");
  Object.assign(stored.metadata ?? {}, { managedFields: [], uid: "", resourceVersion: "", generation: 0n });
  Object.assign(stored.template?.spec?.containers[0] ?? {}, { tty: false, workingDir: "", args: [] });
  assert.deepEqual((await client.apply(PodTemplateSchema, stored, { force: true })).template, stored.template);
});

test("patch types", async () => {
  const images = async (patch: object, options?: PatchOptions) =>
    (await client.patch(PodTemplateSchema, "patched", patch, options)).template?.spec?.containers.map(({ image }) => image).sort();
  const container = (name: string) => ({ template: { spec: { containers: [{ name, image: name }] } } });
  assert.deepEqual(await images(container("a"), { type: "apply" }), ["a"]);
  assert.deepEqual(await images(container("b"), { type: "merge", dryRun: true }), ["b"]);
  assert.deepEqual(await images(container("c")), ["a", "c"]);
  assert.equal((await images([{ op: "remove", path: "/template/spec/containers/0" }]))?.length, 1);
});

test("a custom object's status is written separately", async () => {
  const thing = await client.create(Thing, { metadata: { name: "one" }, spec: { on: false } });
  await client.updateStatus(Thing, { ...thing, status: { a: 0 } });
  await client.patch(Thing, "one", { status: { b: 1 } }, { status: true });
  await client.apply(Thing, { metadata: { name: "one" }, status: { c: 2 } }, { status: true });
  const { spec, status } = await client.get(Thing, "one");
  assert.deepEqual([spec, status], [{ on: false }, { a: 0, b: 1, c: 2 }]);
  await assert.rejects(client.create(Thing, create(Thing, { spec })), TypeError);
});

test("a Job keeps a 64-bit number, and is deleted without orphaning its pods", async () => {
  const template = { spec: { restartPolicy: "Never", containers: [{ name: "work", image: "work:1" }] } };
  const spec = { template, suspend: true, activeDeadlineSeconds: 2n ** 53n + 1n };
  assert.equal((await client.apply(JobSchema, { metadata: { name: "work" }, spec })).spec?.activeDeadlineSeconds, spec.activeDeadlineSeconds);
  assert(!(await client.delete(JobSchema, "work", { propagation: "Orphan", dryRun: true })));
  assert(await client.delete(JobSchema, "work"));
});

test("delete options", async () => {
  for (const name of "abc") await client.create(SecretSchema, { metadata: { name, labels: { letter: name } } });
  await assert.rejects(client.delete(SecretSchema, "a", { uid: "other" }), { reason: "Conflict" });
  await assert.rejects(client.delete(SecretSchema, "a", { resourceVersion: "1" }), { reason: "Conflict" });
  assert.equal(await client.deleteCollection(SecretSchema, { labels: "letter in (a,b)" }), 2);
});

test("a transaction stores all or nothing", async () => {
  const first = { metadata: { name: "first" } };
  const rejected = client.transaction().create(ConfigMapSchema, first).delete(ConfigMapSchema, "missing").commit();
  await assert.rejects(rejected, ({ failures }: TransactionError) => failures.size === 1 && failures.get(1)?.reason === "NotFound");
  const transaction = client.transaction().create(ConfigMapSchema, first).apply(Thing, { metadata: { name: "second" } });
  await transaction.commit({ dryRun: true });
  assert.deepEqual(await transaction.commit(), [await client.get(ConfigMapSchema, "first"), await client.get(Thing, "second")]);
});

test("warnings are reported", async () => {
  const warnings = collectWarnings();
  const driver = { metadata: { name: "driver" }, spec: { seLinuxMount: true } };
  await client.create(CSIDriverSchema, driver, { dryRun: true });
  await client.transaction().create(CSIDriverSchema, driver).commit({ dryRun: true });
  assert.deepEqual(warnings, ["spec.seLinuxMount", "spec.seLinuxMount"]);
});

test("a watch throws certificate errors", async () => {
  for (const change of [{ ca: readFileSync(process.env.OTHER_CA ?? "") }, { ca: Buffer.from("text") }, { serverName: "other" }]) {
    const wrong = await Client.connect({ ...config, ...change });
    wrong.onWarning = assert.fail;
    await assert.rejects(wrong.watch(NodeSchema).next().finally(() => wrong.close()), { isTransient: false });
  }
});

test("a server name that is an IP address is verified against the certificate", async () => {
  const listed = await Client.connect({ ...config, serverName: "127.0.0.1" });
  await assert.doesNotReject(listed.list(NodeSchema).finally(() => listed.close()));
  const other = await Client.connect({ ...config, serverName: "127.0.0.77" });
  await assert.rejects(other.list(NodeSchema).finally(() => other.close()), { message: /ERR_TLS_CERT_ALTNAME_INVALID|does not match/ });
});

test("a watch throws for rejected credentials and unknown kinds", async () => {
  const expired = readFileSync(process.env.EXPIRED ?? "");
  for (const [credentials, message] of [
    [{ certificate: expired, key: expired }, /alert/],
    [{ token: () => "unknown\n" }, /^Unauthorized(?!.*ASCII)/],
    [{ token: () => "two\nlines" }, /^Unauthorized.*ASCII$/],
    [{}, /^Forbidden/],
  ] as const) {
    const wrong = await Client.connect({ servers: config.servers, ca: config.ca, ...credentials });
    const first = wrong.watch(NodeSchema, { signal: AbortSignal.timeout(90_000) }).next();
    await assert.rejects(first.finally(() => wrong.close()), { isTransient: false, message });
  }
  const Unknown = customResource({ apiVersion: "test.example.com/v1", kind: "Unknown", plural: "unknowns" });
  await assert.rejects(client.watch(Unknown).next(), { reason: "NotFound" });
});

test("a watch throws at its timeout only without the initial state", async () => {
  const since = await client.list(SecretSchema);
  assert((await client.watch(SecretSchema, { since, signal: AbortSignal.timeout(100) }).next()).done);
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  const broken = await Client.connect({ ...config, servers: [`https://127.0.0.1:${(server.address() as AddressInfo).port}`] });
  await assert.rejects(broken.watch(NodeSchema, { signal: AbortSignal.timeout(300) }).next().finally(() => broken.close()), { isTransient: true });
});

test("generated code works beside the package", async () => {
  assert.equal((await client.call(Objects.method.version, {})).major, "1");
  assert((await client.update(GeneratedSchema, await client.apply(GeneratedSchema, { metadata: { name: "generated" } }))).metadata?.uid);
});
