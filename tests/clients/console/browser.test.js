// What a person does with the console, in a real browser on a real cluster. The tests build on one another.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";

import { complaints, launch, openPage, screenshot } from "./browser.js";
import { Cluster, until } from "./cluster.js";
import { faults } from "./readable.js";

const WAIT_MS = 20_000;
const PODS = 10_000;

let cluster, browser, page;

const open = (options) => openPage(browser, WAIT_MS, options);
const go = (address, target = page) => target.evaluate((address) => (location.hash = address), `#/${address}`);
const heading = (text, target = page) => target.getByRole("heading", { level: 1, name: text, exact: true }).waitFor();
const see = (text, target = page) => target.getByText(text).first().waitFor();
const press = (name, target = page) => target.getByRole("button", { name, exact: true }).click();
/** The value beside a name in a list of facts. */
const fact = (name) => page.locator(".facts > div").filter({ has: page.locator("dt").getByText(name, { exact: true }) }).locator("dd");
const row = (table, text) => page.getByRole("table", { name: table, exact: true }).getByRole("row").filter({ hasText: text });

const editor = () => page.getByRole("textbox", { name: "YAML", exact: true });
const editorLine = (text) => page.locator(".cm-line").filter({ hasText: text });
const menu = (name) => page.getByRole("navigation").getByRole("link", { name, exact: true }).click();

/** By keys: the editor learns of a selection that a script has made only later. */
async function replaceText(text) {
  await editor().press("Control+a");
  await page.keyboard.insertText(text);
}

/** The lines that a difference removes and adds, once it is there. */
async function changedLines(within = page) {
  await within.locator(".diff").waitFor();
  return (await within.locator(".diff .removed, .diff .added").allTextContents()).map((line) => line.trimEnd());
}

const picture = (name, target = page) => screenshot(target, name);

before(async () => {
  cluster = await Cluster.start();
  await cluster.stayWith(fs.readFileSync("cluster.yaml", "utf8"), "apply", "-f", "-");
  browser = await launch();
  page = await open();
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("stay ui logs one browser in, with the rights of the kubeconfig", async () => {
  const address = await cluster.ui();
  await page.goto(address);
  await heading("Overview");
  assert.equal(new URL(page.url()).hash, "", "the code stays in the address");
  await see("ready");
  await picture("overview");
  const second = await open();
  await second.goto(address);
  await see("this link has already been used or has expired", second);
  await second.context().close();
});

test("a broken pod says why it does not run, and runs once the remedy is applied", async () => {
  await page.getByRole("link", { name: "Pods", exact: true }).first().click();
  await heading("Pods");
  await page.getByLabel("Only unhealthy").check();
  await page.getByRole("link", { name: "broken" }).click();
  await heading("broken");
  await page.locator(".why .cause").getByText("settings").waitFor();
  await picture("why");
  await page.getByRole("link", { name: "Create here" }).click();
  await heading("Apply YAML");
  await press("Preview changes");
  await see("kind: ConfigMap");
  await press("Apply");
  await see("created");
  // The way back keeps what was looked for.
  for (const title of ["broken", "Pods"]) {
    await page.goBack();
    await heading(title);
  }
  assert.ok(await page.getByLabel("Only unhealthy").isChecked());
  await go("pods/shop/broken");
  await page.locator("main .actions .badge.good").getByText("Running").waitFor();
  await page.locator(".why .cause").waitFor({ state: "detached" });
});

test("the example is applied without a line of YAML written", async () => {
  await go("apply");
  await press("Example: Guestbook");
  await editorLine("# A guestbook").waitFor();
  await press("Preview changes");
  await see("Service guestbook in default will be created");
  assert.equal(await page.locator(".diff").getByText("#!/bin/sh").first().isVisible(), false, "the preview opens with a script");
  await picture("guestbook");
  await press("Apply");
  await page.getByRole("link", { name: "Service guestbook", exact: true }).waitFor();
  await page.getByRole("link", { name: "Go to the guestbook" }).click();
  await heading("guestbook");
  await see("3 of 3 are ready");
});

test("an image of one's own is deployed from a form", async () => {
  await menu("Workloads");
  await page.getByRole("main").getByRole("link", { name: "Deploy an image" }).click();
  await page.getByLabel("Image").fill("own:1");
  // As YAML without quotes, this would be no text.
  await page.getByLabel("Name", { exact: true }).fill("true");
  await page.getByLabel("Port").fill("8080");
  await picture("deploy");
  await press("Continue");
  await heading("Apply YAML");
  await press("Preview changes");
  await press("Apply");
  await page.getByRole("link", { name: "Service true", exact: true }).click();
  await see("1 of 1 are ready");
  await cluster.stay("delete", "deployment/true", "service/true");
});

test("before YAML is applied, the scheduler's plan says where its pods would run, or why they would not", async () => {
  const deployment = (name, replicas, more) => `
apiVersion: apps/v1
kind: Deployment
metadata: {name: ${name}, namespace: shop}
spec:
  replicas: ${replicas}
  selector: {matchLabels: {app: ${name}}}
  template:
    metadata: {labels: {app: ${name}}}
    spec: {containers: [{name: main, image: "main:1", ${more}}]}
`;
  await go("apply");
  await heading("Apply YAML");
  const text = `${deployment("small", 2, "")}---${deployment("huge", 1, "resources: {requests: {cpu: 10000}}")}`;
  await replaceText(text);
  await press("Preview changes");
  const plan = (name) => page.getByRole("list", { name: `Pods of ${name}` }).textContent();
  assert.match(await plan("small"), /2 pods would run on n1/);
  assert.match(await plan("huge"), /1 pod would not run: .*requests cpu 10000, but n1 has only/);
  assert.doesNotMatch(await cluster.stay("get", "deployments", "-n", "shop"), /small|huge/);
});

test("YAML that is refused shows the server's reason", async () => {
  await go("apply");
  await replaceText("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: typo\ndata: {a b: c}\n");
  await press("Preview changes");
  await see(/Invalid value: "a b"/);
});

test("a page says so while the server is frozen", async () => {
  await go("pods");
  await heading("Pods");
  const notice = page.getByText("No connection to the cluster");
  cluster.server.kill("SIGSTOP");
  await notice.waitFor().finally(() => cluster.server.kill("SIGCONT"));
  await notice.waitFor({ state: "detached" });
});

test("a Deployment is scaled, and its pods appear by themselves", async () => {
  await go("workloads/deployments/shop/web");
  await heading("web");
  await see("All pods are ready");
  await page.getByLabel("Replicas").fill("4");
  await press("Scale");
  await see("Pods (4)");
  await until("four pods run", WAIT_MS, async () => (await page.locator("tbody .badge").getByText("Running").count()) === 4);
  // What others do is seen, too.
  await cluster.stay("scale", "deployment/web", "-n", "shop", "--replicas=3");
  await see("Pods (3)");
  await picture("deployment");
});

test("YAML is changed with help, after a look at what changes, and rolled back", async () => {
  await page.getByRole("link", { name: "YAML", exact: true }).click();
  await editorLine("apiVersion: apps/v1").waitFor();
  assert.equal(await editorLine("managedFields").count(), 0);
  await page.locator(".cm-lineNumbers").getByText("12", { exact: true }).waitFor();
  await page.getByText("You have read-only access").waitFor({ state: "detached" });
  const keyColor = () => editor().getByText("apiVersion", { exact: true }).evaluate((node) => getComputedStyle(node).color);
  await until("keys have a color", WAIT_MS, async () => (await keyColor()) === "rgb(11, 95, 102)");
  await editorLine("image: web:1").click();
  for (const key of ["End", "Backspace", "2"]) await page.keyboard.press(key);
  await page.getByRole("heading", { name: "Deployment.spec.template.spec.containers.image" }).waitFor();
  await press("View at a time");
  await press("Cancel");
  // Somebody else is quicker.
  await cluster.stay("label", "deployment/web", "-n", "shop", "team=blue");
  await press("Preview changes");
  await see("Your changes were merged");
  await press("Preview changes");
  await page.locator(".diff .removed").getByText("image: web:1").waitFor();
  await picture("yaml");
  await press("Save");
  await see("web was changed");
  assert.match(await cluster.stay("get", "deployment/web", "-n", "shop", "-o", "yaml"), /team: blue/);
  const markup = "<img src=x onerror=alert(1)>";
  await cluster.stay("annotate", "deployment/web", "-n", "shop", `kubernetes.io/change-cause=${markup.replaceAll(" ", "\u00a0")}`);

  await go("workloads/deployments/shop/web");
  await see("Revision 2");
  await press("What changed");
  // During a rollout, the diagnosis above the revisions shows a diff too.
  assert.deepEqual(await changedLines(page.locator(".revisions")), ["removed: −     image: web:1", "added: +     image: web:2"]);
  await picture("revisions");
  await see("onerror=alert(1)>");
  assert.equal(await page.locator("img").count(), 0, "text became markup");
  await press("Roll back");
  await page.getByRole("dialog").getByRole("button", { name: "Roll back" }).click();
  await see("Revision 3");
  await until("the old image is back", WAIT_MS, async () => {
    return (await cluster.stay("get", "deployment/web", "-n", "shop", "-o", "jsonpath={.spec.template.spec.containers[0].image}")) === "web:1";
  });
});

test("logs of several pods stand together, and are searched", async () => {
  // The page would keep the lines of pods that the rollback is still replacing.
  await cluster.stay("rollout", "status", "deployment/web", "-n", "shop");
  await until("the old pods are gone", WAIT_MS, async () => {
    return (await cluster.stay("get", "pods", "-n", "shop", "-l", "app=web", "-o", "name")).trim().split("\n").length === 3;
  });
  await see("Pods (3)");
  await page.locator("main > .actions").getByRole("link", { name: "Logs", exact: true }).click();
  await heading("Logs");
  await until("three logs", WAIT_MS, async () => (await page.locator(".log .line").count()) === 3);
  await page.getByLabel("Search").fill("hollow");
  await page.locator("mark").first().waitFor();
  await page.getByLabel("Search").fill("nothing like this");
  await see("0 lines");
});

test("the revisions of a DaemonSet differ in YAML, too", async () => {
  const daemonSet = (image) => `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent, namespace: default}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: agent, image: "${image}"}]}
`;
  await go("workloads/daemonsets/default/agent");
  for (const number of [1, 2]) {
    await cluster.stayWith(daemonSet(`agent:${number}`), "apply", "-f", "-");
    await page.locator(".revisions").getByText(`Revision ${number}`).waitFor();
  }
  await press("What changed");
  assert.match((await changedLines(page.locator(".revisions"))).join("\n"), /^removed: −[ -]+image: agent:1\nadded: \+[ -]+image: agent:2$/);
  await cluster.stay("delete", "daemonset/agent", "-n", "default");
});

test("a shell runs in a container", async () => {
  await go("shell/shop/broken");
  // The fake runtime prints the command that it would run.
  await page.locator(".xterm-rows").getByText("exec sh").waitFor();
  await see("The shell has exited");
});

test("the terminal shows colors, sends keys and its size, and is left with Shift+Tab", async () => {
  const sent = [];
  const other = await open();
  // The fake runtime runs no shell.
  await other.routeWebSocket(/\/exec\?/, (socket) => {
    socket.onMessage((message) => sent.push(String(message)));
    socket.send(Buffer.from("\x01\x1b[32mgreen\x1b[0m \x1b[38;2;1;200;3mexact\x1b[0m <b>text</b> 漢字"));
  });
  await other.goto(await cluster.ui());
  await heading("Overview", other);
  await go("shell/shop/broken", other);
  const word = (text) => other.locator(".xterm-rows").getByText(text, { exact: true });
  const colors = () => Promise.all(["green", "exact"].map((text) => word(text).evaluate((node) => getComputedStyle(node).color)));
  // The terminal replaces its elements whenever it draws.
  await until("the words have their colors", WAIT_MS, async () => (await colors()).join() === "rgb(78, 154, 6),rgb(1, 200, 3)");
  assert.equal(await other.locator(".shell b").count(), 0, "text became markup");
  for (const key of ["/", "ArrowUp", "Control+c", "Shift+Tab", "x"]) await other.keyboard.press(key);
  await other.setViewportSize({ width: 700, height: 500 });
  const widths = () => sent.filter((message) => message[0] === "\x04").map((message) => JSON.parse(message.slice(1)).Width);
  await until("the size follows the window", WAIT_MS, () => widths().some((width) => width > 100) && widths().at(-1) < 100);
  assert.deepEqual(sent.filter((message) => message[0] === "\0"), ["\0/", "\0\x1b[A", "\0\x03"]);
  await picture("shell", other);
  await other.context().close();
});

test("graphs open with their history, summed over pods, for up to seven days", async () => {
  const other = await open();
  // A new cluster has no history, so the samples are synthetic.
  await other.route("**/ui/api/usage?*owner=Deployment%2Fweb*", async (route) => {
    const stepSeconds = new URL(route.request().url()).searchParams.get("sinceSeconds") / 60;
    const points = Array.from({ length: 60 }, (_, at) => ({
      time: Date.now() - (59 - at) * stepSeconds * 1000,
      cpu: [0.01, 0.05, 0.03, 0.02][at % 4], memory: (at + 1) * 2 ** 20, volume: 2 ** 30, restarts: Number(at === 40), ready: Number(at !== 40),
    }));
    await route.fulfill({ json: { stepSeconds, series: [{ points }, { points }, { points }], skippedNodes: [{ name: "n2", reason: "timeout" }] } });
  });
  await other.goto(await cluster.ui());
  await heading("Overview", other);
  await go("workloads/deployments/shop/web", other);
  const graph = (name) => other.getByRole("img", { name });
  const expected = { "CPU": "latest 0.06 cores, peak 0.15 cores", "Memory": "latest 180 MiB", "Ready pods": "latest 3", "Restarts": "3 restarts", "Volume usage": "latest 3 GiB" };
  for (const [title, figures] of Object.entries(expected)) await graph(`${title} over time: ${figures}`).waitFor();
  assert.match(await graph("CPU over time").locator(".curve").getAttribute("d"), /^M[^L]+(L[^LM]+){59}$/);
  await see("Data from 1 node is missing", other);
  await Promise.all([other.waitForResponse(/sinceSeconds=604800/), press("7d", other)]);
  await graph("CPU over time").hover();
  await see(/\d:\d\d.*: 3 GiB/, other);
  await picture("graphs", other);
  await other.context().close();
});

test("the map leads from an Ingress to the pods, and marks what is missing", async () => {
  await cluster.stay("create", "ingress", "door", "-n", "shop", "--rule=shop.example.com/=web:80", "--rule=shop.example.com/old=nowhere:80");
  await go("workloads/deployments/shop/web");
  await page.getByRole("main").getByRole("link", { name: "Map", exact: true }).click();
  await heading("Map of Deployment web");
  const boxes = page.getByRole("group", { name: "From Ingress/door" }).getByRole("listitem");
  await boxes.filter({ hasText: "leads to Deployment/web" }).waitFor();
  await boxes.filter({ hasText: /^nowhere.*Missing/ }).waitFor();
  await boxes.filter({ hasText: /^door.*Service nowhere does not exist/ }).waitFor();
  await until("three pods run", WAIT_MS, async () => (await boxes.filter({ hasText: "Running" }).count()) === 3);
  assert.equal(await page.getByRole("group").count(), 1);
  await menu("Map");
  await page.getByRole("main").getByRole("link", { name: "shop" }).click();
  await page.getByRole("group", { name: "From Service/lost" }).getByText("Selects nothing").waitFor();
  await picture("map");
  await cluster.stay("delete", "ingress", "door", "-n", "shop");
});

test("a Service is the path of a request, and says where it breaks", async () => {
  await go("services/shop/web");
  await see("3 of 3 are ready");
  await picture("service");
  await go("services/shop/lost");
  await see("No pod has the labels app=gone");
});

test("the explanation of a Service follows its pods, though the Service stays the same", async () => {
  await cluster.stay("create", "service", "clusterip", "late", "--tcp=80", "-n", "shop");
  await go("services/shop/late");
  const problem = page.locator(".why");
  await problem.waitFor();
  await cluster.stay("run", "late", "--image=main:1", "--labels=app=late", "-n", "shop");
  await see("1 of 1");
  // Only a ready pod is tried, and no fake one listens. The page asks again after 15 s in any case.
  await problem.getByText("service/late routes to port 80 of pod/late, but nothing is listening there").first().waitFor({ timeout: 8000 });
  await cluster.stay("delete", "service/late", "pod/late", "-n", "shop");
});

test("the page of the masters shows the leader, its term and when its certificates end", async () => {
  await go("masters");
  await heading("Masters");
  await page.getByRole("heading", { level: 2, name: "n1", exact: true }).waitFor();
  assert.equal(await fact("Role").textContent(), "Leader");
  assert.match(await fact("Term").textContent(), /^[1-9]\d*$/);
  const certificates = await fact("Certificates").locator("li .badge.good").allTextContents();
  assert.match(certificates.join("\n"), /apiserver: (89|90) days$/m);
  assert.match(certificates.join("\n"), /cluster authority: 36\d\d days$/m);
  await see("No backup exists.");
});

test("a node is shown with its state, its version and its pods", async () => {
  const version = await cluster.stay("get", "node", "n1", "-o", "jsonpath={.status.nodeInfo.kubeletVersion}");
  await go("nodes");
  await row("Nodes", "n1").locator(".badge.good").getByText("Ready").waitFor();
  await row("Nodes", "n1").getByText(version).waitFor();
  await row("Nodes", "n1").getByRole("link", { name: "n1" }).click();
  await heading("n1");
  assert.match(await fact("Addresses").textContent(), /127\.0\.0\.1 \(InternalIP\)/);
  await row("Pods on n1", "broken").getByText("Running").waitFor();
});

test("the overview warns of a disk or a store that is nearly full, and says what helps", async () => {
  const GIB = 2 ** 30;
  // The fake runtime has no disks, and the test fills none: figures are put into the real answers.
  const alter = (address, change) =>
    page.route(address, async (route) => {
      const response = await route.fetch();
      if (!response.ok()) return route.fulfill({ response });
      const json = await response.json();
      change(json);
      await route.fulfill({ json });
    });
  await alter("**/nodes/n1/proxy/stats/summary", ({ node }) => (node.fs = { capacityBytes: 100 * GIB, availableBytes: 7 * GIB }));
  await alter("**/ui/api/masters", ({ masters }) => (masters[0].store.sizeBytes = 7.5 * GIB));
  await go("overview");
  await page.reload();
  const warning = (machine) => page.getByRole("region", { name: "Running out of space" }).locator(".why").filter({ hasText: machine });
  assert.match(await warning("Node n1").textContent(), /93\s% full: 7 GiB of 100 GiB are left.*Delete files.*stay image list --node=n1/);
  assert.match(await warning("Master n1").textContent(), /uses 7.5 GiB, and has a quota of 8 GiB.*Delete objects/);
  assert.deepEqual(await page.evaluate(faults), []);
  await picture("disks");
  await page.unrouteAll({ behavior: "wait" });

  // The condition is enough, where no kubelet gives figures.
  const status = { conditions: [{ type: "DiskPressure", status: "True" }] };
  await cluster.stayWith(JSON.stringify({ apiVersion: "v1", kind: "Node", metadata: { name: "full" }, status }), "create", "-f", "-");
  await warning("Node full").getByText("rejects new pods").waitFor();
  // With a second node, the overview also lists what depends on the first.
  const weakPoints = page.getByRole("region", { name: "Single points of failure" });
  await weakPoints.getByText("If n1 fails, deployment/guestbook in default would be down").waitFor();
  await cluster.stay("delete", "node", "full");
  await weakPoints.waitFor({ state: "detached" });
  await warning("Node full").waitFor({ state: "detached" });
  await page.reload();
  await heading("Overview");
});

test("events stand beside what people changed, and are searched", async () => {
  await go("events");
  await heading("Events");
  await page.getByLabel("Find").fill("broken");
  await row("Events", "Scheduled").filter({ hasText: "shop/broken to n1" }).waitFor();
  await page.getByLabel("Show").selectOption("Warning");
  await row("Events", "Scheduled").waitFor({ state: "detached" });
  await row("Events", "Pod broken").filter({ hasText: "settings" }).first().waitFor();
  await page.getByLabel("Show").selectOption("Change");
  await page.getByLabel("Find").fill("settings");
  await row("Events", "ConfigMap settings").getByText(/Created by \S+ with console/).waitFor();
  await page.getByLabel("Show").selectOption("");
  await page.getByLabel("Find").fill("rollout");
  await row("Events", "Deployment web").getByText("Started rolling out web:2").waitFor();
});

test("a change on the time line names its user, program and lines, and leads to its undo", async () => {
  await go("events?type=Change");
  const service = ["service/lost", "-n", "shop"];
  await cluster.stay("annotate", ...service, "kubernetes.io/change-cause=ticket 7", "--field-manager=release");
  await cluster.kubectl("label", ...service, "team=red");
  await row("Events", "Service lost").getByText(/Changed by \S+ with kubectl label: .*\+team: red/).waitFor();
  await picture("changes");
  await page.setViewportSize({ width: 360, height: 740 });
  await page.locator("small").getByText("with kubectl label").waitFor();
  await page.setViewportSize({ width: 1280, height: 900 });
  await row("Events", "+team: red").getByRole("link", { name: /^Undo change/ }).click();
  await see("Service lost will be changed");
});

test("a change that breaks a Deployment is shown with the problem, and undone from there", async () => {
  const env = [{ name: "COLOR", valueFrom: { configMapKeyRef: { name: "theme", key: "color" } } }];
  const labels = { app: "cart" };
  const template = { metadata: { labels }, spec: { containers: [{ name: "cart", image: "cart:1", env }] } };
  const cart = { apiVersion: "apps/v1", kind: "Deployment", metadata: { name: "cart", namespace: "shop" }, spec: { selector: { matchLabels: labels }, template } };
  await cluster.stay("create", "configmap", "theme", "-n", "shop", "--from-literal=color=red");
  await cluster.stayWith(JSON.stringify(cart), "apply", "-f", "-", "--atomic", "--wait");
  await cluster.kubectl("patch", "configmap", "theme", "-n", "shop", "-p", '{"data":{"color":null,"colour":"red"}}');
  const created = Date.parse(await cluster.kubectl("get", "deployment/cart", "-n", "shop", "-o", "jsonpath={.metadata.creationTimestamp}"));
  await until("it has been ready for a while", WAIT_MS, () => Date.now() > created + 3000);
  await cluster.kubectl("delete", "pods", "-n", "shop", "-l", "app=cart");
  await go("workloads/deployments/shop/cart");
  await see("CreateContainerConfigError in 1 of 1 pods");
  await page.locator(".why .change").getByText("with kubectl patch").waitFor();
  await see("It was ready until");
  assert.match(await cluster.stay("why", "deployment/cart", "-n", "shop").catch(({ output }) => output), /It was ready until .*\nAt .* changed configmap\/theme/);
  await page.locator(".why .cause").getByText('does not contain the key "color"').waitFor();
  await page.setViewportSize({ width: 1360, height: 900 });
  await menu("Workloads");
  const status = row("Workloads", "cart").locator(".badge");
  assert.ok(await status.evaluate((node) => node.scrollWidth <= node.clientWidth && node.scrollHeight <= node.clientHeight + 2), "the status is cut off");
  await picture("workloads");
  await page.setViewportSize({ width: 1280, height: 900 });
  await go("overview");
  // The page keeps its problems for a while.
  await page.reload();
  await page.locator(".why .change").getByText("ConfigMap theme").waitFor();
  await picture("suspect");
  await page.getByRole("link", { name: /^Undo change \d+ of ConfigMap theme/ }).first().click();
  await see("ConfigMap theme will be changed");
  assert.deepEqual(await changedLines(), ["removed: −   colour: red", "added: +   color: red"]);
  await picture("undo");
  await press("Undo");
  await see("The change was undone");
  await menu("History");
  await page.locator(".change").filter({ hasText: "changed ConfigMap theme in shop with console" }).waitFor();
  await picture("history");
  await page.getByRole("navigation").getByRole("link", { name: "ConfigMaps" }).click();
  await heading("ConfigMaps");
  await page.getByRole("link", { name: "theme", exact: true }).click();
  await page.getByRole("main").getByRole("link", { name: "History", exact: true }).click();
  await heading("History of configmaps/theme");
  await see("created ConfigMap theme");
  assert.equal(await page.locator(".change").count(), 3);
  await picture("history-of-one");
  for (const name of ["Helm releases", "Secrets", "Volume claims", "Namespaces"]) {
    await page.getByRole("navigation").getByRole("link", { name }).click();
    await heading(name);
    await page.getByText("Loading…").waitFor({ state: "detached" });
    assert.equal(await page.getByRole("alert").count(), 0, name);
  }
  await cluster.stay("wait", "deployment/cart", "-n", "shop", "--for=jsonpath={.status.readyReplicas}=1", "--timeout=60s");
  await cluster.stay("delete", "deployment/cart", "-n", "shop", "--cascade=foreground");
});

test("pages show the cluster as it was, and offer no change of it", async () => {
  await menu("History");
  const deletion = page.locator(".change").filter({ hasText: "deleted Deployment cart" });
  await deletion.getByRole("button", { name: "View before this change" }).click();
  await see("As declared at");
  await page.getByRole("group", { name: "From Deployment/cart" }).getByRole("link", { name: "cart" }).click();
  await see("1 pod declared");
  assert.equal(await fact("Images").textContent(), "cart:1");
  assert.deepEqual(await page.getByRole("button", { name: /^(Scale|Delete|Restart)\b/ }).allTextContents(), []);
  await picture("past");
  for (const [name, text] of [["Overview", "cart:1"], ["Services", "Not recorded"], ["Pods", "broken"], ["Nodes", "This page is not available"], ["Namespaces", "kube-system"]]) {
    await menu(name);
    await page.getByRole("main").getByText(text).first().waitFor();
    assert.equal(await page.getByRole("alert").count(), 0, name);
  }

  await menu("History");
  const undone = page.locator(".change").filter({ hasText: "changed ConfigMap theme in shop with console" });
  await undone.getByRole("button", { name: "View before this change" }).click();
  await menu("ConfigMaps");
  await page.getByRole("link", { name: "theme", exact: true }).click();
  await editorLine("colour: red").waitFor();
  await editorLine("kind: ConfigMap").click();
  await page.keyboard.type("typed");
  assert.equal(await editorLine("typed").count(), 0);
  await picture("past-yaml");
  await page.getByLabel("Time", { exact: true }).fill("2020-01-01T00:00:01");
  await press("Show");
  await see("the history begins at");
  await press("Back to now");
  await editorLine("color: red").waitFor();

  await menu("History");
  await undone.getByRole("button", { name: "View before this change" }).click();
  await menu("History");
  await undone.getByRole("link", { name: /^Undo change/ }).click();
  await see("ConfigMap theme will be changed");
  assert.equal(await page.getByText("As declared at").count(), 0, "an undo is offered in the past");
});

test("a preview waits for discovery", async () => {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const isDiscovery = (url) => url.pathname === "/apis";
  await page.route(isDiscovery, (route) => released.then(() => route.continue()));
  await go("apply");
  await page.reload();
  await replaceText("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: early}\n");
  await press("Preview changes");
  release();
  await page.locator(".diff .added").getByText("name: early").waitFor();
  await page.unrouteAll({ behavior: "wait" });
  await menu("Overview");
  await heading("Overview");
});

test("Secret values stay masked until revealed, also in YAML and previews", async () => {
  const secret = (value) => `apiVersion: v1\nkind: Secret\nmetadata: {name: login, namespace: shop}\nstringData: {password: ${value}}\n`;
  const leaks = () => page.getByText(new RegExp(`swordfish|${btoa("swordfish")}`)).count();
  await cluster.client("kubectl", secret("swordfish"), [`--cache-dir=${cluster.folder}/cache`, "apply", "-f", "-"]);
  await go("apply");
  await replaceText(secret("other"));
  await press("Preview changes");
  await page.locator(".diff .added").getByText("password: •••••••• (new value)").waitFor();
  assert.equal(await leaks(), 0);
  await menu("Secrets");
  await page.getByRole("link", { name: "login", exact: true }).click();
  await see("••••••••");
  assert.equal(await leaks(), 0);
  await press("Reveal password");
  await see("swordfish");
  await picture("secret");
  await page.getByRole("link", { name: "YAML", exact: true }).click();
  await editorLine("last-applied-configuration: ••••••••").click();
  assert.equal(await leaks(), 0);
  await picture("secret-yaml");
  await press("Reveal values");
  await editorLine(`password: ${btoa("swordfish")}`).waitFor();
  await page.getByRole("link", { name: "Details" }).click();
  await press("Delete");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await see("This Secret no longer exists");
});

test("a command is one searchable history entry, and its undo can exclude objects", async () => {
  const objects = ["left", "right"].map((name) => `{apiVersion: v1, kind: ConfigMap, metadata: {name: ${name}, namespace: shop}}`);
  await cluster.stayWith(objects.map((text) => `---\n${text}\n`).join(""), "apply", "-f", "-");
  await menu("History");
  await page.getByLabel("Search").fill("RIGHT left");
  await until("one entry matches", WAIT_MS, async () => (await page.locator(".change").count()) === 1);
  await see("2 created: ConfigMap left, ConfigMap right");
  await picture("history-search");
  await page.getByRole("link", { name: /^Undo change \d+ of stay/ }).click();
  await see("2 objects will be deleted");
  await page.getByLabel("ConfigMap right").uncheck();
  await see("1 object will be deleted, 1 excluded");
  await picture("undo-exclusion");
  await press("Undo");
  await page.locator("main .good.box").waitFor();
  assert.deepEqual((await cluster.stay("get", "configmaps", "-n", "shop", "-o", "name")).match(/left|right/g), ["right"]);
});

test("a partial undo is announced in the plan and is not reported as a success", async () => {
  // An undo never changes a volume's reclaim policy.
  const objects = (policy) => `
apiVersion: v1
kind: ConfigMap
metadata: {name: archive, namespace: shop}
data: {policy: ${policy}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: archive}
spec: {persistentVolumeReclaimPolicy: ${policy}, capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: example.com, volumeHandle: a}}
`;
  for (const policy of ["Delete", "Retain"]) await cluster.stayWith(objects(policy), "apply", "-f", "-");
  await go("history?search=archive+retain");
  await page.getByRole("link", { name: /^Undo change \d+ of stay/ }).click();
  await see("This undo is partial");
  await picture("undo-partial");
  await press("Undo partially");
  await page.locator("main .bad.box").getByText("only partly undone").waitFor();
});

test("who logs in with a token sees and may do what the roles allow", async () => {
  const reader = await open({ ignoreHTTPSErrors: true });
  await reader.goto(`${cluster.address}/ui/`);
  await reader.getByLabel("Token").fill("wrong");
  await press("Log in", reader);
  await reader.getByRole("alert").getByText("Unauthorized").waitFor();
  await reader.getByLabel("Token").fill((await cluster.stay("create", "token", "reader", "-n", "shop")).trim());
  await press("Log in", reader);
  await heading("Overview", reader);
  await reader.getByRole("alert").getByText("Choose a namespace").first().waitFor();
  const namespace = reader.getByRole("textbox", { name: "Namespace" });
  await namespace.fill("shop");
  await namespace.press("Enter");
  await go("workloads/deployments/shop/web", reader);
  await see("Pods (3)", reader);
  await see("Revision 3", reader);
  assert.deepEqual(await reader.getByRole("button", { name: /^(Scale|Delete|Roll back|Restart)\b/ }).allTextContents(), []);
  // Without a right to the history, the time line has the programs and the causes that they noted.
  await go("events?type=Change&find=lost", reader);
  await see("Changed with the program release. Its last change-cause: ticket 7", reader);
  await reader.getByText("Changed with the program kubectl-label", { exact: true }).waitFor();
  await go("masters", reader);
  await see("only the group system:masters", reader);

  // The same page goes on after the server was away.
  await go("pods", reader);
  await reader.getByRole("link", { name: "broken" }).waitFor();
  await cluster.stopServer();
  await see("trying again", reader);
  await cluster.run();
  await cluster.stay("delete", "pod", "broken", "-n", "shop");
  await reader.getByRole("link", { name: "broken" }).waitFor({ state: "detached" });
  await reader.getByText("trying again").waitFor({ state: "detached" });
  await reader.context().close();
});

test("every page is readable on a phone, in light and dark, and by keyboard", async () => {
  const pages = [
    "overview", "nodes", "nodes/n1", "workloads", "workloads/deployments/shop/web", "pods", "services", "services/shop/web", "events",
    "logs?namespace=shop", "resources", "resources/core/v1/configmaps/namespaced", "yaml/apps/v1/deployments/shop/web", "apply", "masters", "history",
    "map?namespace=shop", "deploy", "routes", "pods/deleted",
  ];
  const found = [];
  await page.setViewportSize({ width: 360, height: 740 });
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    for (const address of pages) {
      await go(address);
      await page.getByText("Loading…").first().waitFor({ state: "detached" });
      found.push(...(await page.evaluate(faults)).map((fault) => `${address}, ${colorScheme}: ${fault}`));
      await picture(`phone-${colorScheme}-${address.replaceAll(/\W+/g, "-")}`);
    }
  }
  assert.deepEqual(found, []);
  await go("logs?namespace=shop");
  await page.locator(".log .line").first().waitFor();
  assert.ok(await page.locator(".log").evaluate((log) => log.scrollWidth <= log.clientWidth), "lines of a log are not wrapped");
  await go("overview");
  await page.locator(".why").first().waitFor();
  const top = async (selector) => (await page.locator(selector).first().boundingBox()).y;
  assert.ok((await top(".cards")) < (await top(".why")) && (await top(".why")) < 600, "the totals and the first problem must fit on one screen");
  await page.setViewportSize({ width: 1280, height: 900 });
  await page.emulateMedia({ colorScheme: "light" });
  await go("services");
  await heading("Services");
  // From the title the next stop is in the content.
  await page.getByRole("heading", { level: 1 }).focus();
  const link = page.getByRole("link", { name: "web", exact: true });
  for (let count = 0; count < 20 && !(await link.evaluate((node) => node === document.activeElement)); count++) await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await heading("web");
});

test("ten thousand pods stay smooth", async () => {
  // Creating them takes the server a minute: the browser gets copies of one. Changes come from the server.
  await page.route(/\/api\/v1\/pods\?/, async (route) => {
    const url = new URL(route.request().url());
    const from = Number(url.searchParams.get("continue") ?? 0);
    url.searchParams.delete("continue");
    const list = await (await route.fetch({ url: url.href })).json();
    const copy = (number) => ({ ...list.items[0], metadata: { ...list.items[0].metadata, name: `many-${number}`, uid: `${number}` } });
    const items = Array.from({ length: 500 }, (_, at) => copy(from + at));
    const metadata = { resourceVersion: list.metadata.resourceVersion, continue: from + 500 < PODS ? String(from + 500) : undefined };
    await route.fulfill({ json: { ...list, metadata, items } });
  });
  await page.reload();
  await go("pods");
  await page.getByLabel("Find").fill("many-");
  const count = page.locator(".actions [role=status]");
  await until("all pods are shown", 2 * WAIT_MS, async () => (await count.textContent()).startsWith(PODS.toLocaleString("en")));
  const frames = await page.evaluate(async () => {
    const lengths = [];
    let last = performance.now();
    for (let at = 1; at <= 100; at++) {
      scrollTo(0, (at * document.body.scrollHeight) / 100);
      const now = await new Promise(requestAnimationFrame);
      lengths.push(now - last);
      last = now;
    }
    return lengths.sort((a, b) => a - b);
  });
  const rows = await page.locator("tbody tr").count();
  console.log(`10,000 pods: a frame takes ${frames[50].toFixed(0)} ms while scrolling, the longest ${frames[99].toFixed(0)} ms; ${rows} rows are on the page`);
  assert.ok(rows < 100, `${rows} rows`);
  assert.ok(frames[50] < 150, `a frame takes ${frames[50]} ms`);
});

test("no page reported an error, or asked another server", () => {
  assert.deepEqual(complaints, []);
});
