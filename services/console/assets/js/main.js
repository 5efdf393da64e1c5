// Starts the console: the routes of its pages.

import { applyPage } from "./pages/apply.js";
import { eventsPage } from "./pages/events.js";
import { historyPage, undoPage } from "./pages/history.js";
import { logsPage } from "./pages/logs.js";
import { mastersPage } from "./pages/masters.js";
import { nodePage, nodesPage } from "./pages/nodes.js";
import { overviewPage } from "./pages/overview.js";
import { podPage, podsPage } from "./pages/pods.js";
import { resourcePage, resourcesPage } from "./pages/resources.js";
import { servicePage, servicesPage } from "./pages/services.js";
import { shellPage } from "./pages/shell.js";
import { workloadPage, workloadsPage } from "./pages/workloads.js";
import { yamlPage } from "./pages/yaml.js";
import { App } from "./view/app.js";

/**
 * A kind whose list is in the navigation.
 *
 * @param {string} name
 * @param {string} group
 * @param {string} plural
 */
function kind(name, group, plural, scope = "namespaced") {
  const make = (/** @type {App} */ app) => ({ ...resourcePage(app, group, "v1", plural, scope), title: name, parents: [] });
  return { path: plural, name, make };
}

/** Those with a name are in the navigation. */
const ROUTES = [
  { path: "overview", name: "Overview", make: overviewPage },
  { path: "nodes", name: "Nodes", make: nodesPage },
  { path: "nodes/:name", make: nodePage },
  { path: "workloads", name: "Workloads", make: workloadsPage },
  { path: "workloads/:plural/:namespace/:name", make: workloadPage },
  { path: "pods", name: "Pods", make: podsPage },
  { path: "pods/:namespace/:name", make: podPage },
  { path: "shell/:namespace/:name", make: shellPage },
  { path: "services", name: "Services", make: servicesPage },
  { path: "services/:namespace/:name", make: servicePage },
  kind("Ingresses", "networking.k8s.io", "ingresses"),
  kind("ConfigMaps", "core", "configmaps"),
  kind("Secrets", "core", "secrets"),
  kind("Volume claims", "core", "persistentvolumeclaims"),
  kind("Namespaces", "core", "namespaces", "cluster"),
  { path: "events", name: "Events", make: eventsPage },
  { path: "history", name: "History", make: historyPage },
  { path: "history/:revision", make: undoPage },
  { path: "logs", name: "Logs", make: logsPage },
  { path: "resources", name: "All kinds", make: resourcesPage },
  { path: "resources/:group/:version/:plural/:scope", make: resourcePage },
  { path: "yaml/:group/:version/:plural/:namespace/:name", make: yamlPage },
  { path: "apply", name: "Apply YAML", make: applyPage },
  { path: "masters", name: "Masters", make: mastersPage },
];

const root = document.getElementById("page");
if (root) void new App(root, ROUTES).start();
