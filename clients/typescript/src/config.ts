import fs from "node:fs";
import os from "node:os";
import path from "node:path";

import { parse } from "yaml";

/** Where pods have the token of their service account, the cluster's CA and their namespace. */
const ACCOUNT_FOLDER = "/var/run/secrets/kubernetes.io/serviceaccount";
/** The extension of a kubeconfig's cluster that lists all masters. The format itself allows one server. */
const MASTERS_EXTENSION = "forestay.dev/masters";
/** Kubelets replace the tokens of pods long before they expire. */
const TOKEN_FILE_MS = 10_000;

const UNSUPPORTED_CLUSTER = ["insecure-skip-tls-verify", "proxy-url"];
const UNSUPPORTED_USER = ["exec", "auth-provider", "username", "as"];

/** A kubeconfig, or the files of a pod's service account, cannot be used. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

/** Addresses and credentials. Certificates and keys are PEM. */
export interface Config {
  /** "https://host:port" of the masters of one cluster; any of them is used. */
  servers: string[];
  /** Without it, the authorities that Node.js brings are trusted. */
  ca?: Buffer | undefined;
  certificate?: Buffer | undefined;
  key?: Buffer | undefined;
  /** Gives the bearer token; asked for each call. */
  token?: (() => string) | undefined;
  /** Of objects that name none: by default "default". */
  namespace?: string | undefined;
  /** The name that the servers' certificates must have, if it is not their address. */
  serverName?: string | undefined;
}

/** The file `file`, else those of $KUBECONFIG, else ~/.kube/config; by default their current context. */
export function configFromKubeconfig(file?: string, context?: string): Config {
  return new Kubeconfig(file || process.env.KUBECONFIG || path.join(os.homedir(), ".kube", "config")).config(context);
}

/** The cluster in which this program runs as a pod, as its service account. */
export function configInPod(folder = ACCOUNT_FOLDER): Config {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  if (!host || !port) {
    throw new ConfigError("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: not running in a pod");
  }
  const token = tokenFile(path.join(folder, "token"));
  token();
  const namespace = path.join(folder, "namespace");
  return {
    servers: [`https://${authority(host, Number(port))}`],
    ca: read(path.join(folder, "ca.crt")),
    token,
    namespace: fs.existsSync(namespace) ? read(namespace).toString().trim() : undefined,
  };
}

/** Host and port of each server. */
export function addressesOf(config: Config): [string, number][] {
  if (config.servers.length === 0) throw new ConfigError("no server is configured");
  return config.servers.map((server) => {
    const address = server.includes("://") ? server : `https://${server}`;
    const url = URL.canParse(address) ? new URL(address) : undefined;
    if (url?.protocol !== "https:" || url.pathname !== "/") {
      throw new ConfigError(`server ${JSON.stringify(server)} is not of the form https://host:port`);
    }
    return [url.hostname.replace(/^\[|\]$/g, ""), Number(url.port || 443)];
  });
}

export function authority(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Reads a token, and reads it again once it may have been replaced. */
function tokenFile(file: string): () => string {
  let token = "";
  let readAt = 0;
  return () => {
    if (!token || performance.now() - readAt > TOKEN_FILE_MS) {
      try {
        token = fs.readFileSync(file, "utf8").trim();
        readAt = performance.now();
      } catch (error) {
        // The file is being replaced: the last token is valid for a while.
        if (!token) throw new ConfigError(`cannot read the token file ${file}: ${(error as Error).message}`);
      }
    }
    return token;
  };
}

function read(file: string): Buffer {
  try {
    return fs.readFileSync(file);
  } catch (error) {
    throw new ConfigError(`cannot read ${file}: ${(error as Error).message}`);
  }
}

/** A mapping of a kubeconfig. */
type Entry = Record<string, unknown>;

const text = (entry: Entry, field: string): string => (typeof entry[field] === "string" ? entry[field] : "");
const entries = (entry: Entry, field: string): Entry[] => (Array.isArray(entry[field]) ? (entry[field] as Entry[]) : []);

/** Files separated as in $KUBECONFIG. As with kubectl, the first that has an entry counts. */
class Kubeconfig {
  private readonly documents: [folder: string, document: Entry][];

  constructor(private readonly files: string) {
    const names = files.split(path.delimiter).filter(Boolean);
    // Files of a list may be missing, as with kubectl.
    const present = names.filter((name) => fs.existsSync(name));
    this.documents = (present.length ? present : names.slice(0, 1)).map((name) => {
      let document: unknown;
      try {
        document = parse(read(name).toString()) ?? {};
      } catch (error) {
        throw error instanceof ConfigError ? error : new ConfigError(`kubeconfig ${name}: ${(error as Error).message}`);
      }
      if (typeof document !== "object" || Array.isArray(document)) throw new ConfigError(`kubeconfig ${name}: the file is not a YAML mapping`);
      return [path.dirname(name), document as Entry];
    });
  }

  config(context?: string): Config {
    const name = context ?? this.documents.map(([, document]) => text(document, "current-context")).find(Boolean);
    if (!name) throw this.problem("current-context is not set: specify a context");
    const [, chosen] = this.named("context", name);
    const [clusterFolder, cluster] = this.named("cluster", text(chosen, "cluster"));
    const [userFolder, user] = chosen.user ? this.named("user", text(chosen, "user")) : ["", {}];
    const unsupported = UNSUPPORTED_CLUSTER.find((field) => cluster[field]) ?? UNSUPPORTED_USER.find((field) => user[field]);
    if (unsupported) throw this.problem(`this client does not support ${unsupported}`);
    const certificate = this.pem(userFolder, user, "client-certificate");
    const key = this.pem(userFolder, user, "client-key");
    if (!certificate !== !key) throw this.problem("the user has a client certificate or a key, but not both");
    const token = text(user, "token");
    return {
      servers: serversOf(cluster),
      ca: this.pem(clusterFolder, cluster, "certificate-authority"),
      certificate,
      key,
      token: user.tokenFile ? tokenFile(path.resolve(userFolder, text(user, "tokenFile"))) : token ? () => token : undefined,
      namespace: text(chosen, "namespace") || undefined,
      serverName: text(cluster, "tls-server-name") || undefined,
    };
  }

  /** An entry of `contexts`, `clusters` or `users`, and the folder in which its relative paths start. */
  private named(kind: string, name: string): [folder: string, entry: Entry] {
    for (const [folder, document] of this.documents) {
      const found = entries(document, `${kind}s`).find((entry) => entry.name === name);
      if (found) return [folder, (found[kind] ?? {}) as Entry];
    }
    throw this.problem(`there is no ${kind} named ${JSON.stringify(name)}`);
  }

  private pem(folder: string, entry: Entry, field: string): Buffer | undefined {
    const data = text(entry, `${field}-data`);
    if (data) return Buffer.from(data, "base64");
    return entry[field] ? read(path.resolve(folder, text(entry, field))) : undefined;
  }

  private problem(problem: string): ConfigError {
    return new ConfigError(`kubeconfig ${this.files}: ${problem}`);
  }
}

function serversOf(cluster: Entry): string[] {
  const listed = entries(cluster, "extensions")
    .filter((entry) => entry.name === MASTERS_EXTENSION)
    .flatMap((entry) => (entry.extension as { servers?: string[] } | undefined)?.servers ?? []);
  return [...new Set([text(cluster, "server"), ...listed])].filter(Boolean);
}
