// The package's `Sandbox`. $FORESTAY_PROGRAM names the program.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { Client, Sandbox } from "forestay";
import { NodeSchema } from "forestay/core/v1";

const sandbox = await Sandbox.start({ nodes: 2 });
const client = await Client.fromKubeconfig(sandbox.kubeconfig);
const names = [...(await client.list(NodeSchema))].map((node) => node.metadata?.name);
assert.deepEqual(names, ["node-1", "node-2"]);
await sandbox.advance(1000 * 86_400_000);
await assert.rejects(sandbox.advance(1000 * 86_400_000), { name: "SandboxError", message: /5 years/ });
client.close();
await sandbox.close();
assert.equal(existsSync(dirname(sandbox.kubeconfig)), false);
await sandbox.close();

await assert.rejects(Sandbox.start({ program: "/no/such/forestay" }), { name: "SandboxError", message: /set FORESTAY_PROGRAM/ });
await assert.rejects(Sandbox.start({ nodes: 1000 }), { name: "SandboxError", message: /exited with code 2/ });
console.log("TypeScript: a sandbox starts and ends");
