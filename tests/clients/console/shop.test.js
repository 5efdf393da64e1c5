// The console with PostgreSQL, Redis and nginx, installed by Helm on the real cluster of tests/applications.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { complaints, inspectLayout, launch, openPage, screenshot } from "./browser.js";
import { Cluster, until } from "./cluster.js";

const WAIT_MS = 120_000;
const VALUES = ["web.strategy=Recreate", "ingress.enabled=true", "ingress.host=shop.test"];

let cluster, browser, page, main;

const stay = (...words) => cluster.stay("-n", "shop", ...words);
const helm = (verb, ...values) => cluster.client("helm", "", [verb, "shop", process.env.SHOP_CHART, "-n", "shop", "--set", [...VALUES, ...values].join()]);
const see = (text) => main.getByText(text).filter({ visible: true }).first().waitFor();
const follow = (name, scope = main) => scope.getByRole("link", { name, exact: true }).first().click();
const press = (name, scope = main) => scope.getByRole("button", { name, exact: true }).click();
const region = (name) => main.getByRole("region", { name, exact: true });

async function menu(name) {
  await follow(name, page.getByRole("navigation"));
  await main.getByRole("heading", { level: 1, name }).waitFor();
}

async function homePage() {
  const address = await stay("get", "service/web", "-o", "jsonpath={.spec.clusterIP}");
  return (await (await fetch(`http://${address}/`, { signal: AbortSignal.timeout(10_000) })).text()).trim();
}

const inspect = (name) => inspectLayout(page, `shop-${name}`);

before(async () => {
  cluster = Cluster.current();
  await stay("create", "namespace", "shop");
  await helm("install");
  browser = await launch();
  page = await openPage(browser, WAIT_MS);
  main = page.getByRole("main");
  for (const workload of ["statefulset/db", "deployment/cache", "deployment/web"]) await stay("rollout", "status", workload, "--timeout=180s");
  await page.goto(await cluster.ui());
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("a release lists its objects, and the map includes its autoscaler and claims", async () => {
  await menu("Helm releases");
  await see("All workloads are ready");
  await inspect("releases");
  await follow("shop");
  await region("Revisions").getByText("Install complete").waitFor();
  await region("Objects").getByText("db StatefulSet").waitFor();
  await inspect("release");
  await follow("Map");
  const boxes = [/^webAutoscaler.*2–4 pods.*Deployment\/web/, /^dbStatefulSet.*PersistentVolumeClaim\/data-db-0/, /^webIngress.*shop\.test/];
  for (const hasText of boxes) await main.getByRole("listitem").filter({ hasText }).locator(".icon").waitFor();
  await inspect("map");
});

test("a CronJob shows its next run and can be run now", async () => {
  await menu("Workloads");
  await see(/Next run in \d/);
  assert.equal(await main.getByText("0/0").count(), 0);
  await follow("report");
  await press("Run now");
  await press("Run", page.getByRole("dialog"));
  await region("Jobs").getByText("Complete").waitFor();
  await inspect("cronjob");
  await follow("Logs", region("Jobs"));
  await see("tables: 0");
});

test("Deploy sets variables, a volume and a host name, and routes show URLs and expiry dates", async () => {
  await menu("Deploy");
  const fields = { "Image": "nginx:1", "Name": "blog", "Container port": "80", "Host name": "blog.test", "Environment": "TITLE=a: b", "Volume path": "/data" };
  for (const [label, value] of Object.entries(fields)) await main.getByLabel(new RegExp(`^${label}`)).fill(value);
  await inspect("deploy");
  for (const button of ["Continue", "Preview changes", "Apply"]) await press(button);
  await follow("Ingress blog");
  await main.locator(".badge").getByText("Serving").waitFor();
  await see(/Expires \d{4}-/);
  await inspect("route");
  assert.equal(await cluster.stay("exec", "deployment/blog", "--", "sh", "-c", 'grep -q " /data " /proc/mounts && echo "$TITLE"'), "a: b\n");
  await cluster.stay("expose", "deployment/blog", "--host", "news.test");
  await menu("Routes");
  for (const host of ["shop", "blog", "news"]) await main.getByRole("row").filter({ hasText: "Expires" }).locator(`a[href="https://${host}.test"]`).waitFor();
  await inspect("routes");
});

test("a bad Helm upgrade is diagnosed and undone from the first page, and Helm can upgrade again", async () => {
  await helm("upgrade", "web.extraConfig=bogus;");
  const crashed = async () => /^[1-9]\d*( [1-9]\d*)*$/.test(await stay("get", "pods", "-l", "app=web", "-o", "jsonpath={.items[*].status.containerStatuses[0].restartCount}"));
  await until("the new pods crash", WAIT_MS, crashed);
  await stay("delete", "pods", "-l", "app=web");
  await until("their replacements crash", WAIT_MS, crashed);
  await assert.rejects(homePage());

  await menu("Overview");
  await page.reload();
  const problem = region("Problems").getByRole("article").first();
  await problem.locator(".cause").getByText('unknown directive "bogus"').waitFor();
  await problem.getByText("ran helm upgrade of shop (revision 2)").waitFor();
  await inspect("outage");
  // The README's picture.
  await screenshot(page, "console");

  await follow("Logs of deleted pods", problem);
  // From the pods that crashed, and from those that ran before the upgrade.
  for (const text of ["start worker process", 'unknown directive "bogus"']) {
    await main.getByLabel("Search").fill(text);
    await main.getByRole("log").getByText(text).first().waitFor();
  }
  await inspect("old-logs");
  await page.goBack();

  await follow("Undo this upgrade…", problem);
  await see("ConfigMap web will be changed");
  await inspect("undo");
  await press("Undo");
  await see("Waiting for the workloads");
  await main.locator(".good.box").getByText(/was undone, and .* ready/).waitFor();
  assert.equal(await homePage(), "welcome");
  await inspect("undone");

  await helm("upgrade", "web.greeting=fixed");
  await until("the new version answers", WAIT_MS, async () => (await homePage()) === "fixed");
  await menu("History");
  await see("ran helm install of shop");
  // Each action in the console is its own entry.
  for (const text of ["created Job report-manual-", "4 created: PersistentVolumeClaim blog"]) await see(text);
  await inspect("history");
});

test("a workload shows its autoscaler, recorded usage and deleted pods", async () => {
  await menu("Workloads");
  await follow("web");
  await see("Autoscaler: 2–4 pods");
  await main.getByRole("img", { name: /^Memory over time/ }).waitFor();
  await region("Deleted pods").waitFor();
  await inspect("workload");
  await follow(/^web-/, region("Deleted pods"));
  await see("This pod was deleted");
  await inspect("deleted-pod");
  await follow("Logs");
  await main.locator(".log .line").first().waitFor();
});

test("all pages are readable at both widths and report no errors", () => {
  assert.deepEqual(complaints, []);
});
