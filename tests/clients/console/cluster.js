// A cluster on loopback for the browser: containers only appear to run, and the kernel's rules stay as they are.

import { execFile, spawn } from "node:child_process";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const PORTS = ["api", "failover", "store", "store-peer", "kubelet", "proxy", "proxy-health", "controllers", "scheduler"];
const START_MS = 60_000;
const STOP_MS = 30_000;
const LINK_LOCAL_MODE = "/proc/sys/net/ipv6/conf/default/addr_gen_mode";

/** The folder with the programs of deploy/build. */
const programs = process.env.FORESTAY_BIN ?? "bin";

export class Cluster {
  static async start() {
    const cluster = new Cluster();
    cluster.folder = fs.mkdtempSync(path.join(os.tmpdir(), "forestay-console."));
    cluster.kubeconfig = `${cluster.folder}/data/admin.kubeconfig`;
    cluster.ports = await freePorts(PORTS.length);
    cluster.processes = [];
    await cluster.run();
    return cluster;
  }

  /** The cluster of tests/applications that this process runs in. */
  static current() {
    if (!process.env.APPLICATIONS_CLUSTER) throw new Error("this test needs a real cluster: run tests/clients/console/run shop");
    // Chromium aborts requests when the addresses in its network namespace change, so pod interfaces must not get one.
    if (fs.existsSync(LINK_LOCAL_MODE)) fs.writeFileSync(LINK_LOCAL_MODE, "1");
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "forestay-console."));
    return Object.assign(new Cluster(), { folder, kubeconfig: process.env.KUBECONFIG, processes: [] });
  }

  get address() {
    return `https://127.0.0.1:${this.ports[0]}`;
  }

  async run() {
    const flags = ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--node-name=n1", "--runtime=fake", "--proxy-mode=recording"];
    const ports = PORTS.map((name, at) => `--${name}-port=${this.ports[at]}`);
    const log = fs.openSync(path.join(this.folder, "log"), "a");
    const options = { stdio: ["ignore", log, log] };
    this.server = spawn(path.join(programs, "forestay"), ["up", `--data-dir=${this.folder}/data`, ...flags, ...ports], options);
    await until("the node is ready", START_MS, async () => (await this.stay("get", "nodes")).includes(" Ready"));
  }

  /** Runs `stay` and returns what it prints. */
  stay(...words) {
    return this.stayWith("", ...words);
  }

  /** The same, with text on its standard input. */
  stayWith(input, ...words) {
    return this.client(path.join(programs, "stay"), input, words);
  }

  kubectl(...words) {
    return this.client("kubectl", "", [`--cache-dir=${this.folder}/cache`, ...words]);
  }

  client(program, input, words) {
    const arguments_ = ["--kubeconfig", this.kubeconfig, ...words];
    return new Promise((resolve, reject) => {
      const child = execFile(program, arguments_, (error, output, errors) => {
        if (error) reject(Object.assign(new Error(`${program} ${words.join(" ")}: ${errors || error.message}`), { output }));
        else resolve(output);
      });
      child.stdin.end(input);
    });
  }

  /** Starts `stay ui` and returns the address that it prints. */
  async ui() {
    const arguments_ = ["--kubeconfig", this.kubeconfig, "ui", "--no-browser"];
    const child = spawn(path.join(programs, "stay"), arguments_, { stdio: ["ignore", "pipe", "inherit"] });
    this.processes.push(child);
    for await (const output of child.stdout) return String(output).split("\n")[0];
    throw new Error("stay ui has ended");
  }

  async stopServer() {
    await stop(this.server);
  }

  async stop() {
    await Promise.all([this.server, ...this.processes].filter(Boolean).map(stop));
    fs.rmSync(this.folder, { recursive: true });
  }
}

/** Repeats a check until it holds. Its errors count as "not yet". */
export async function until(what, limit, check) {
  const deadline = Date.now() + limit;
  let problem = "";
  while (Date.now() < deadline) {
    try {
      if (await check()) return;
    } catch (error) {
      problem = `: ${error.message}`;
    }
    await sleep(50);
  }
  throw new Error(`not within ${limit / 1000} s: ${what}${problem}`);
}

async function stop(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((resolve) => child.once("exit", resolve));
  child.kill("SIGTERM");
  const killer = setTimeout(() => child.kill("SIGKILL"), STOP_MS);
  await ended;
  clearTimeout(killer);
}

/** They are bound at the same time, so that they differ. */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer());
  await Promise.all(servers.map((server) => new Promise((resolve) => server.listen(0, "127.0.0.1", resolve))));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}
