// An operator that runs a Deployment for each Website of a namespace, and lists the Websites in a shared ConfigMap.
import { ApiError, Client, type CustomObject, customResource, ownerReference } from "forestay";
import { DeploymentSchema } from "forestay/apps/v1";
import { ConfigMapSchema } from "forestay/core/v1";

const FINALIZER = "example.com/directory";
const DIRECTORY = "websites";

interface Website {
  spec: { image: string; replicas: number; paused: boolean };
  status?: { readyReplicas: number; observedGeneration: number };
}
const WebsiteSchema = customResource<Website>({ apiVersion: "example.com/v1", kind: "Website", plural: "websites" });

const client = await Client.fromKubeconfig();

async function reconcile(site: CustomObject<Website>): Promise<void> {
  const { name, finalizers, deletionTimestamp } = site.metadata;
  await client.apply(ConfigMapSchema, { metadata: { name: DIRECTORY } });
  if (deletionTimestamp) {
    // The garbage collector deletes the Deployment, but not the entry in the shared ConfigMap.
    if (finalizers.includes(FINALIZER)) {
      site.metadata.finalizers = finalizers.filter((finalizer) => finalizer !== FINALIZER);
      await client.transaction().patch(ConfigMapSchema, DIRECTORY, { data: { [name]: null } }).update(WebsiteSchema, site).commit();
    }
    return;
  }
  if (!finalizers.includes(FINALIZER)) {
    finalizers.push(FINALIZER);
    site = await client.update(WebsiteSchema, site);
  }
  const { image, replicas, paused } = site.spec;
  await client.patch(ConfigMapSchema, DIRECTORY, { data: { [name]: image } });
  const labels = { website: name };
  const applied = await client.apply(DeploymentSchema, {
    metadata: { name, labels, ownerReferences: [ownerReference(WebsiteSchema, site)] },
    spec: { replicas, paused, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers: [{ name: "web", image }] } } },
  }, { force: true });
  site.status = { readyReplicas: applied.status?.readyReplicas ?? 0, observedGeneration: Number(site.metadata.generation) };
  await client.updateStatus(WebsiteSchema, site);
}

let queue = Promise.resolve();
const retries = new Map<string, NodeJS.Timeout>();

function enqueue(name: string): void {
  queue = queue.then(async () => {
    clearTimeout(retries.get(name));
    retries.delete(name);
    try {
      for (const site of await client.list(WebsiteSchema, { fields: `metadata.name=${name}` })) await reconcile(site);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      console.error(`retrying ${name}: ${error.message}`);
      retries.set(name, setTimeout(enqueue, 1000, name));
    }
  });
}

await Promise.all([client.watch(WebsiteSchema), client.watch(DeploymentSchema, { labels: "website" })].map(async (watch) => {
  for await (const { object } of watch) enqueue(object.metadata?.name ?? "");
}));
