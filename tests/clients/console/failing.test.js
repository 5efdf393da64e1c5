// The console while a ready application responds with status 500, on the real cluster of tests/applications.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import { complaints, inspectLayout, launch, openPage } from "./browser.js";
import { Cluster, until } from "./cluster.js";

const WAIT_MS = 60_000;
const WORKLOAD = "workloads/deployments/default/kiosk";

let cluster, browser, page, main, gateway;

const region = (name) => main.getByRole("region", { name, exact: true });

/** Returns the status of a request through the gateway. */
async function visit() {
  const flags = ["-skL", "--noproxy", "*", "--max-time", "10", "--connect-to", `::${gateway}:`, "-o", "/dev/null", "-w", "%{http_code}"];
  return Number((await promisify(execFile)("curl", [...flags, "http://kiosk.localhost/"])).stdout);
}

/** Reloads, so that no earlier verdict is cached. */
async function open(path) {
  await page.evaluate((hash) => (globalThis.location.hash = hash), `#/${path}`);
  await page.reload();
}

before(async () => {
  cluster = Cluster.current();
  await cluster.client("helm", "", ["install", "kiosk", process.env.FAILING_CHART]);
  await cluster.stay("rollout", "status", "deployment/kiosk", "--timeout=180s");
  await until("the gateway serves the application", WAIT_MS, async () => {
    gateway = (await cluster.stay("get", "ingress/kiosk", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")).trim();
    return gateway && (await visit()) === 200;
  });
  browser = await launch();
  page = await openPage(browser, WAIT_MS);
  main = page.getByRole("main");
  await page.goto(await cluster.ui());
  await region("Problems").waitFor();
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("a working application is green, and shows its URL and variables", async () => {
  await open(WORKLOAD);
  await main.locator(".badge.good").getByText("All pods are ready").waitFor();
  await main.getByRole("link", { name: /^https?:\/\/kiosk\.localhost$/ }).waitFor();
  for (const hasText of ["MODEproduction", "THEMEplain", /LOGIN•+Secret kiosk/]) await region("Variables").getByRole("listitem").filter({ hasText }).waitFor();
  assert.doesNotMatch(await page.content(), /never-on-screen/);
});

test("no page is green while it fails its requests", async (context) => {
  await cluster.stay("exec", "deployment/kiosk", "--", "touch", "/tmp/broken");
  for (let count = 0; count < 20; count++) assert.equal(await visit(), 500);
  const pages = {
    overview: "overview",
    map: "map?namespace=default&of=Deployment/kiosk",
    workloads: "workloads",
    workload: WORKLOAD,
    releases: "releases",
    release: "releases/default/kiosk",
    routes: "routes",
    route: "routes/ingresses/default/kiosk",
  };
  for (const [name, path] of Object.entries(pages)) {
    await context.test(name, async () => {
      await open(path);
      const scope = name === "workloads" ? main.getByRole("row").filter({ hasText: "kiosk" }) : main;
      try {
        await scope.locator(".badge.bad").filter({ hasText: "requests fail", visible: true }).first().waitFor();
        if (name === "route") {
          await region("Last errors").getByText("got status 500 from the application").first().waitFor();
          await region("Traffic").getByRole("img", { name: /^Latency.*under/ }).waitFor();
          await region("Traffic").getByRole("img", { name: /^Server errors over time: [1-9]/ }).waitFor();
        }
      } finally {
        await inspectLayout(page, `failing-${name}`);
      }
      // The node and the certificate are healthy.
      assert.deepEqual(await scope.locator(".badge.good").filter({ hasNotText: /1 ready|Expires/ }).allTextContents(), []);
    });
  }
});

test("the overview shows recoverable data with its command", async () => {
  assert.deepEqual(JSON.parse(await cluster.stay("get", "--raw", "/ui/api/recoverable")), []);
  await page.route("**/ui/api/recoverable*", (route) => route.fulfill({ json: ["an earlier pvc/data was deleted. To restore it, run: stay undo 7"] }));
  await open("overview");
  await region("Recoverable data").locator("code").getByText("stay undo 7").waitFor();
});

test("all pages are readable at both widths and report no errors", () => {
  assert.deepEqual(complaints, []);
});
