// What the package "forestay" promises, on the cluster of ../python/packages.py: package.js NAME.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { ApiError, Client, ConfigError, configFromKubeconfig, configInPod, type Event, type ObjectList, toJson } from "forestay";
import { DeploymentSchema } from "forestay/apps/v1";
import { type ConfigMap, ConfigMapSchema, NodeSchema, PodSchema } from "forestay/core/v1";
import { Objects } from "forestay/proto/forestay/api/v1/objects";

const WAIT_MS = 90_000;
const prefix = process.argv[2] ?? "typescript";
const labels = { by: prefix };

const refused = (reason: string, call: Promise<unknown>) =>
  assert.rejects(call, (error) => error instanceof ApiError && (assert.equal(error.reason, reason), true));
const configMap = (name: string, data: Record<string, string> = {}) => ({ metadata: { name, labels }, data });
const seen = ({ type, object }: Event<ConfigMap>) => [type, object.metadata?.name];

async function writeAndRead(client: Client): Promise<void> {
  assert((await client.list(NodeSchema)).some((node) => node.metadata?.name === "n1"));
  const created = await client.create(ConfigMapSchema, configMap(`${prefix}-a`, { key: "one" }));
  assert(created.metadata?.uid);
  assert.equal(created.metadata.namespace, "default");
  await refused("AlreadyExists", client.create(ConfigMapSchema, configMap(`${prefix}-a`)));
  const changed = await client.get(ConfigMapSchema, `${prefix}-a`);
  changed.data.key = "two";
  assert.equal((await client.update(ConfigMapSchema, changed)).data.key, "two");
  await refused("Conflict", client.update(ConfigMapSchema, changed));
  await refused("NotFound", client.get(ConfigMapSchema, `${prefix}-none`));
  const changes = [];
  for await (const change of client.history(ConfigMapSchema, { name: `${prefix}-a` })) changes.push(change);
  assert.deepEqual(changes.map(({ after }) => after), ['{"data":{"key":"two"}}', ""]);
  const then = await client.listAt(ConfigMapSchema, new Date(Number(changes[1]?.time)), { name: `${prefix}-a` });
  assert.deepEqual(then.map(({ data }) => data.key), ["one"]);
}

async function apply(client: Client): Promise<void> {
  const app = { app: prefix };
  const containers = [{ name: "web", image: "web:1", resources: { requests: { cpu: { string: "10m" } } } }];
  const template = { metadata: { labels: app }, spec: { containers } };
  const deployment = { metadata: { name: prefix }, spec: { replicas: 1, selector: { matchLabels: app }, template } };
  const applied = await client.apply(DeploymentSchema, deployment);
  assert.equal(applied.spec?.template?.spec?.containers[0]?.resources?.requests.cpu?.string, "10m");
  const json = toJson(DeploymentSchema, applied) as { apiVersion: string; metadata: { creationTimestamp: string } };
  assert.equal(json.apiVersion, "apps/v1");
  assert.match(json.metadata.creationTimestamp, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/);
  deployment.spec.replicas = 0;
  const other = await Client.connect(configFromKubeconfig(), "other");
  await refused("Conflict", other.apply(DeploymentSchema, deployment));
  assert.equal((await other.apply(DeploymentSchema, deployment, { force: true })).spec?.replicas, 0);
  other.close();
}

async function logs(client: Client): Promise<void> {
  await client.create(PodSchema, { metadata: { name: prefix }, spec: { containers: [{ name: "web", image: "web:1" }] } });
  for await (const { object } of client.watch(PodSchema, { fields: `metadata.name=${prefix}`, signal: AbortSignal.timeout(WAIT_MS) })) {
    if (object.status?.phase === "Running") break;
  }
  const lines = [];
  for await (const line of client.logs(prefix)) lines.push(line);
  assert.match(lines.join("|"), /^[^|]* produces no logs$/);
  await client.delete(PodSchema, prefix, { graceSeconds: 0 });
}

async function logIn(): Promise<void> {
  const config = configInPod(process.env.ACCOUNT);
  const pod = await Client.connect(config);
  await pod.create(ConfigMapSchema, configMap(`${prefix}-pod`));
  assert.equal((await pod.get(ConfigMapSchema, `${prefix}-pod`)).metadata?.namespace, "clients");
  await refused("Forbidden", pod.list(NodeSchema));
  pod.close();
  const token = await Client.withToken(config.servers, config.token?.() ?? "", config.ca);
  assert(await token.delete(ConfigMapSchema, `${prefix}-pod`, { namespace: "clients" }));
  token.close();
  const wrong = await Client.withToken(config.servers, "wrong", config.ca);
  await refused("Unauthorized", wrong.watch(ConfigMapSchema).next());
  wrong.close();
  await assert.rejects(Client.fromKubeconfig(undefined, "none"), (error) => error instanceof ConfigError && /no context named "none"/.test(error.message));
}

/** The changes since a compacted revision are found by comparison. */
async function loseRevision(client: Client, old: ObjectList<ConfigMap>): Promise<void> {
  const sets = [{ target: { resource: "configmaps", namespace: "default" }, fromRevision: old.revision }];
  const deadline = Date.now() + WAIT_MS;
  for (let number = 0, isThere = true; isThere; number++) {
    // Servers keep the newest changes in memory: 32 MiB of them.
    const data = { number: String(number), text: "x".repeat(1_000_000) };
    await client.apply(ConfigMapSchema, { metadata: { name: "large" }, data }, { force: true });
    const stream = client["stream"](Objects.method.watch, { sets }, {});
    isThere = await stream.next().then(() => true, (error: ApiError) => {
      assert.equal(error.reason, "Expired");
      return false;
    });
    await stream.return();
    assert(Date.now() < deadline, "the revision was never compacted");
  }
  const found = [];
  for await (const event of client.watch(ConfigMapSchema, { labels: `by=${prefix}`, since: old, signal: AbortSignal.timeout(WAIT_MS) })) {
    if (found.push(seen(event)) === 2) break;
  }
  assert.deepEqual(found, [["DELETED", `${prefix}-a`], ["ADDED", `${prefix}-b`]]);
}

/** The watch goes on at another master, and sees what is written there. */
async function loseMaster(client: Client): Promise<void> {
  const since = await client.list(ConfigMapSchema, { labels: `by=${prefix}` });
  const watch = client.watch(ConfigMapSchema, { labels: `by=${prefix}`, since, signal: AbortSignal.timeout(WAIT_MS) });
  const next = async () => {
    const { value } = await watch.next();
    assert(value, "the watch has ended");
    return seen(value);
  };
  await client.create(ConfigMapSchema, configMap(`${prefix}-c`));
  assert.deepEqual(await next(), ["ADDED", `${prefix}-c`]);
  console.log("watching");
  const config = configFromKubeconfig();
  const first = await Client.connect({ ...config, servers: config.servers.slice(0, 1) });
  const deadline = Date.now() + WAIT_MS;
  const isThere = () => first.get(NodeSchema, "n1").then(() => true, () => false);
  while ((await isThere()) && Date.now() < deadline) await sleep(50);
  first.close();
  assert((await client.get(ConfigMapSchema, `${prefix}-c`)).metadata?.uid);
  for (let isWritten = false; !isWritten; ) {
    isWritten = await client.create(ConfigMapSchema, configMap(`${prefix}-d`)).then(() => true, (error: ApiError) => {
      // The others elect a leader.
      assert(error.reason === "AlreadyExists" || (error.isTransient && Date.now() < deadline), error);
      return error.reason === "AlreadyExists";
    });
  }
  assert.deepEqual(await next(), ["ADDED", `${prefix}-d`]);
  setTimeout(() => client.close(), 100);
  assert((await watch.next()).done, "the watch goes on although its client is closed");
}

const client = await Client.fromKubeconfig();
await writeAndRead(client);
const old = await client.list(ConfigMapSchema, { labels: `by=${prefix}` });
assert.deepEqual(old.map((object) => object.data.key), ["two"]);
assert(await client.delete(ConfigMapSchema, `${prefix}-a`));
await client.create(ConfigMapSchema, configMap(`${prefix}-b`));
await apply(client);
await logs(client);
await logIn();
await loseRevision(client, old);
await loseMaster(client);
console.log("wrote, read, applied, read logs, logged in three ways, and watched on without a revision and without a master");
