// The public API of the TypeScript package 0.3. It is type-checked against the current package, and never run or changed.
import {
  ApiError, Client, type Config, ConfigError, configFromKubeconfig, configInPod, type Event, type ListOptions, type LogOptions, type ObjectList,
  Sandbox, SandboxError, type SandboxOptions, toJson, type WatchOptions,
} from "forestay";
import { type Pod, PodSchema } from "forestay/core/v1";

export function clients(ca: Buffer): Promise<Client>[] {
  const config: Config = { servers: [""], ca, certificate: ca, key: ca, token: () => "", namespace: "", serverName: "" };
  return [
    Client.connect(config, ""), Client.connect(configFromKubeconfig("", "")), Client.connect(configInPod("")),
    Client.fromKubeconfig(), Client.fromKubeconfig("", ""), Client.inPod(), Client.withToken("", ""), Client.withToken([""], "", ca),
  ];
}

export function calls(client: Client, since: ObjectList<Pod>, signal: AbortSignal): void {
  const namespace: string = client.namespace;
  const list: ListOptions = { namespace, labels: "", fields: "" };
  const watch: WatchOptions<Pod> = { ...list, since, signal };
  const log: LogOptions = { namespace, container: "", follow: true, previous: true, tailLines: 1, signal };
  returns<Promise<Pod>>(client.get(PodSchema, "", { namespace }), client.create(PodSchema, {}), client.apply(PodSchema, {}, { force: true }));
  returns<Promise<Pod>>(client.update(PodSchema, {}), client.updateStatus(PodSchema, {}));
  returns<Promise<Pod[] & { revision: bigint }>>(client.list(PodSchema), client.list(PodSchema, list));
  returns<AsyncIterable<Event<Pod>>>(client.watch(PodSchema), client.watch(PodSchema, watch));
  returns<Promise<boolean>>(client.delete(PodSchema, "", { namespace, graceSeconds: 0 }));
  returns<AsyncIterable<{ revision: bigint }>>(client.history(), client.history(PodSchema, { name: "", namespace, since: new Date() }));
  returns<Promise<Pod[]>>(client.listAt(PodSchema, new Date(), { name: "", namespace }));
  returns<AsyncIterable<string>>(client.logs(""), client.logs("", log));
  client.close();
}

export function results(event: Event<Pod>, error: unknown): void {
  returns<["ADDED" | "MODIFIED" | "DELETED", unknown]>([event.type, toJson(PodSchema, event.object)]);
  if (error instanceof ApiError) returns<[string, number, string]>([error.reason, error.code, error.status.message]);
  if (error instanceof ConfigError || error instanceof SandboxError) returns<Error>(error);
}

export async function sandbox(options: SandboxOptions = { nodes: 1, program: "" }): Promise<string> {
  const started = await Sandbox.start(options);
  await started.advance(1);
  await started.close();
  return started.kubeconfig;
}

function returns<T>(...values: T[]): T[] {
  return values;
}
