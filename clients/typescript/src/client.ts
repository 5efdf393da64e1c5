import dns from "node:dns/promises";
import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { checkServerIdentity } from "node:tls";

import {
  create, type DescMessage, type DescMethodServerStreaming, type DescMethodUnary, fromBinary, type MessageInitShape,
  type MessageShape, toBinary,
} from "@bufbuild/protobuf";
import grpc from "@grpc/grpc-js";

import { addressesOf, authority, type Config, ConfigError, configFromKubeconfig, configInPod } from "./config.js";
import { ApiError, apiError, failure } from "./errors.js";
import { warnOfUnsent } from "./json.js";
import { reader } from "./kinds.js";
import { type Change, History } from "./proto/forestay/api/v1/history_pb.js";
import { Objects, TargetSchema } from "./proto/forestay/api/v1/objects_pb.js";
import { Transactions } from "./proto/forestay/api/v1/transactions_pb.js";
import { Node } from "./proto/forestay/node/v1/node_pb.js";
import { type ApplyOptions, type DeleteOptions, type PatchOptions, Requests, type WriteOptions } from "./requests.js";
import { Transaction } from "./transaction.js";
import { Backoff, type Event, WatchState } from "./watch.js";

const CALL_MS = 60_000;
/** The server sends a message on a watch at least every 10 s. */
const SILENCE_MS = 30_000;
/** In the certificate of every API server. */
const API_NAME = "kubernetes.default.svc";
const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  "grpc.max_receive_message_length": 256 << 20,
  "grpc.max_send_message_length": 256 << 20,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 5000,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 10_000,
};

/** Objects, and the revision of the cluster at which they were all so. */
export type ObjectList<K> = K[] & { revision: bigint };

export interface ListOptions {
  /** By default that of the configuration; "" for all namespaces. */
  namespace?: string;
  /** "app=web" */
  labels?: string;
  /** "spec.nodeName=n1" */
  fields?: string;
}

export interface WatchOptions<K> extends ListOptions {
  /** A list of the same selection, whose changes are wanted. Without it, there is first an ADDED for each object. */
  since?: ObjectList<K>;
  /** Ends the watch. */
  signal?: AbortSignal;
}

export interface LogOptions {
  namespace?: string;
  container?: string;
  /** Also the lines to come. */
  follow?: boolean;
  previous?: boolean;
  tailLines?: number;
  signal?: AbortSignal;
}

interface CallOptions {
  timeout?: number | undefined;
  silence?: number;
  signal?: AbortSignal | undefined;
}

/** A client of the masters of one cluster. It connects when it is first used. */
export class Client {
  readonly namespace: string;
  /** Receives the server's warnings, and one message for each outage that a watch waits out. */
  onWarning: (warning: string) => void = (warning) => process.emitWarning(warning);
  private readonly requests: Requests;
  private readonly closing = new AbortController();

  private constructor(private readonly connection: grpc.Client, config: Config, fieldManager: string) {
    this.namespace = config.namespace ?? "default";
    this.requests = new Requests(this.namespace, fieldManager);
  }

  /** `fieldManager` owns the fields that this client writes. */
  static async connect(config: Config, fieldManager = "forestay-typescript"): Promise<Client> {
    const addresses = addressesOf(config);
    const [first] = addresses;
    const isSingle = first !== undefined && addresses.length === 1;
    // gRPC tries a list of addresses in turn, and verifies one name for all.
    const address = isSingle ? `dns:///${authority(...first)}` : await addressList(addresses);
    const usesHost = isSingle && !(isIP(first[0]) && config.ca);
    const verified = config.serverName ?? (usesHost ? first[0] : API_NAME);
    // Node.js rejects an IP address as the TLS server name, but can verify a certificate for one.
    const name = isIP(verified) ? API_NAME : verified;
    const options: grpc.ChannelOptions = { ...CHANNEL_OPTIONS, "grpc.ssl_target_name_override": name };
    if (config.serverName || !usesHost) options["grpc.default_authority"] = name;
    return new Client(new grpc.Client(address, credentialsOf(config, verified), options), config, fieldManager);
  }

  /** As kubectl finds it: `file`, else $KUBECONFIG, else ~/.kube/config. */
  static async fromKubeconfig(file?: string, context?: string): Promise<Client> {
    return Client.connect(configFromKubeconfig(file, context));
  }

  /** As the service account of the pod in which this program runs. */
  static async inPod(): Promise<Client> {
    return Client.connect(configInPod());
  }

  /** `server` is https://host:port, or a list of all masters; `ca` is their authority in PEM. */
  static async withToken(server: string | string[], token: string, ca?: Buffer): Promise<Client> {
    return Client.connect({ servers: [server].flat(), token: () => token, ca });
  }

  /** Ends the connection, and the watches on it. */
  close(): void {
    this.closing.abort();
    this.connection.close();
  }

  async get<S extends DescMessage>(kind: S, name: string, options: { namespace?: string } = {}): Promise<MessageShape<S>> {
    const target = this.requests.target(kind, options.namespace, name);
    return reader(kind)(await twice(() => this.call(Objects.method.get, { target })));
  }

  /** All objects that match. */
  async list<S extends DescMessage>(kind: S, options: ListOptions = {}): Promise<ObjectList<MessageShape<S>>> {
    const { namespace, labels, fields } = options;
    const request = { target: this.requests.target(kind, namespace), selection: selection(labels, fields) };
    return twice(async () => {
      const found: MessageShape<S>[] = [];
      let revision = 0n;
      for await (const chunk of this.stream(Objects.method.list, request, { timeout: CALL_MS })) {
        revision = chunk.revision;
        for (const item of chunk.items) found.push(reader(kind)(item));
      }
      if (this.closing.signal.aborted) throw failure(503, "ServiceUnavailable", "the client was closed before the list was complete");
      return Object.assign(found, { revision });
    });
  }

  /**
   * Changes of the objects that match. It goes on when a connection, a server or the revision is lost, and misses no
   * object's change of state. It throws errors that a retry cannot fix, and also if `signal` times out before the initial state has arrived.
   */
  async *watch<S extends DescMessage>(kind: S, options: WatchOptions<MessageShape<S>> = {}): AsyncGenerator<Event<MessageShape<S>>, void, undefined> {
    const { namespace, labels, fields, since, signal } = options;
    const state = new WatchState<MessageShape<S>>(since?.revision ?? 0n, since ?? [], reader(kind));
    const target = this.requests.target(kind, namespace);
    const backoff = new Backoff();
    let isSynced = since !== undefined;
    let outage: ApiError | undefined;
    if (signal?.aborted) return;
    while (!this.closing.signal.aborted && !signal?.aborted) {
      const sets = [{ target, selection: selection(labels, fields), fromRevision: state.open() }];
      try {
        for await (const response of this.stream(Objects.method.watch, { sets }, { silence: SILENCE_MS, signal })) {
          backoff.failures = 0;
          isSynced ||= response.synced;
          outage = undefined;
          if (response.revision < state.revision) {
            // The store was restored from a backup.
            state.expire();
            break;
          }
          yield* state.receive(response);
        }
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        if (error.code === 410) state.expire();
        else if (!error.isTransient) throw error;
        else if (!outage) {
          outage = error;
          this.onWarning(`the watch of ${target.resource} failed and will be retried: ${error.message}`);
        }
      }
      await sleep(backoff.wait(), undefined, { signal }).catch(() => {});
    }
    if (!isSynced && (signal?.reason as Error | undefined)?.name === "TimeoutError") {
      throw outage ?? failure(504, "Timeout", `the watch of ${target.resource} timed out before its initial state arrived`);
    }
  }

  async create<S extends DescMessage>(kind: S, object: MessageInitShape<S>, options: WriteOptions = {}): Promise<MessageShape<S>> {
    return reader(kind)(await this.call(Objects.method.create, this.requests.write(kind, object, options)));
  }

  /** Replaces all but the status. If the object has a resourceVersion, it must be the newest. */
  async update<S extends DescMessage>(kind: S, object: MessageInitShape<S>, options: WriteOptions = {}): Promise<MessageShape<S>> {
    return reader(kind)(await this.call(Objects.method.update, this.requests.write(kind, object, options)));
  }

  async updateStatus<S extends DescMessage>(kind: S, object: MessageInitShape<S>, options: WriteOptions = {}): Promise<MessageShape<S>> {
    return reader(kind)(await this.call(Objects.method.updateStatus, this.requests.write(kind, object, options)));
  }

  /**
   * Server-side apply: creates the object or sets these fields. Every property of a plain object is sent, even false, 0, "" or [].
   * In a message (an object with `$typeName`), such values are sent only in optional fields, or if they replace what the server returned.
   */
  async apply<S extends DescMessage>(kind: S, object: MessageInitShape<S>, options: ApplyOptions = {}): Promise<MessageShape<S>> {
    const stored = reader(kind)(await this.call(Objects.method.patch, this.requests.apply(kind, object, options)));
    warnOfUnsent(kind, object, stored, this.onWarning);
    return stored;
  }

  /** `patch` uses Kubernetes' JSON names and values. */
  async patch<S extends DescMessage>(kind: S, name: string, patch: object, options: PatchOptions = {}): Promise<MessageShape<S>> {
    return reader(kind)(await this.call(Objects.method.patch, this.requests.patch(kind, name, patch, options)));
  }

  /** Whether the object is gone already: a grace period or finalizers may keep it for a while. */
  async delete(kind: DescMessage, name: string, options: DeleteOptions = {}): Promise<boolean> {
    return (await this.call(Objects.method.delete, this.requests.delete(kind, name, options))).gone;
  }

  /** Deletes all objects that match, and returns their number. */
  async deleteCollection(kind: DescMessage, options: ListOptions & Omit<DeleteOptions, "uid" | "resourceVersion"> = {}): Promise<number> {
    const { target, options: each } = this.requests.delete(kind, "", options);
    const request = { target, options: each, selection: selection(options.labels, options.fields) };
    return Number((await this.call(Objects.method.deleteCollection, request)).deleted);
  }

  /** Starts a set of atomic writes: `await client.transaction().create(Kind, first).update(Kind, second).commit()`. */
  transaction(): Transaction {
    return new Transaction(this.requests, (request) => this.call(Transactions.method.commit, request), this.onWarning);
  }

  /** Who changed what, newest first: of an object, a kind, or a namespace. */
  async *history(kind?: DescMessage, options: { name?: string; namespace?: string; since?: Date } = {}): AsyncGenerator<Change, void, undefined> {
    const { name = "", namespace = this.namespace, since } = options;
    const target = kind ? this.requests.target(kind, namespace, name) : create(TargetSchema, { namespace, name });
    const request = { target, since: BigInt(since?.getTime() ?? 0), beforeRevision: 0n };
    do {
      const page = await twice(() => this.call(History.method.list, request));
      yield* page.changes;
      request.beforeRevision = page.nextRevision;
    } while (request.beforeRevision > 0n);
  }

  /** The objects as they were declared then, without their status. Warns of what the history lacks. */
  async listAt<S extends DescMessage>(kind: S, when: Date, options: { name?: string; namespace?: string } = {}): Promise<MessageShape<S>[]> {
    const request = { target: this.requests.target(kind, options.namespace, options.name), time: BigInt(when.getTime()) };
    const { objects, warnings } = await twice(() => this.call(History.method.getPast, request));
    for (const warning of warnings) process.emitWarning(warning);
    return objects.map(reader(kind));
  }

  /** The lines of a container's log, without their ends. */
  async *logs(pod: string, options: LogOptions = {}): AsyncGenerator<string, void, undefined> {
    const { namespace = this.namespace, container = "", follow = false, previous = false, tailLines, signal } = options;
    const lines = tailLines === undefined ? {} : { tailLines: BigInt(tailLines) };
    const request = { target: { namespace, pod, container }, follow, previous, ...lines };
    const decoder = new TextDecoder();
    let rest = "";
    for await (const { chunk } of this.stream(Node.method.logs, request, { timeout: follow ? undefined : CALL_MS, signal })) {
      const complete = (rest + decoder.decode(chunk, { stream: true })).split("\n");
      rest = complete.pop() ?? "";
      yield* complete;
    }
    if (rest) yield rest;
  }

  /** Calls any unary method, such as one from generated code. */
  call<I extends DescMessage, O extends DescMessage>(method: DescMethodUnary<I, O>, request: MessageInitShape<I>): Promise<MessageShape<O>> {
    return new Promise((resolve, reject) => {
      this.connection.makeUnaryRequest(
        pathOf(method),
        (message: MessageShape<I>) => Buffer.from(toBinary(method.input, message)),
        (bytes) => fromBinary(method.output, bytes),
        create(method.input, request),
        new grpc.Metadata(),
        { deadline: Date.now() + CALL_MS },
        (error, answer) => (answer === undefined ? reject(apiError(error)) : resolve(answer)),
      ).on("metadata", (headers: grpc.Metadata) => headers.get("warning").forEach((warning) => this.onWarning(String(warning))));
    });
  }

  /** The answers, until the server or the signal ends them, or the server is silent for too long. */
  async *stream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodServerStreaming<I, O>, request: MessageInitShape<I>, options: CallOptions = {},
  ): AsyncGenerator<MessageShape<O>, void, undefined> {
    const { timeout, silence } = options;
    const signal = AbortSignal.any([this.closing.signal, ...(options.signal ? [options.signal] : [])]);
    const call = this.connection.makeServerStreamRequest(
      pathOf(method),
      (message: MessageShape<I>) => Buffer.from(toBinary(method.input, message)),
      (bytes) => fromBinary(method.output, bytes),
      create(method.input, request),
      new grpc.Metadata(),
      timeout === undefined ? {} : { deadline: Date.now() + timeout },
    );
    const cancel = () => call.cancel();
    signal.addEventListener("abort", cancel, { once: true });
    if (signal.aborted) cancel();
    let timer = silence === undefined ? undefined : setTimeout(cancel, silence);
    try {
      for await (const answer of call) {
        clearTimeout(timer);
        yield answer as MessageShape<O>;
        timer = silence === undefined ? undefined : setTimeout(cancel, silence);
      }
    } catch (error) {
      if (!signal.aborted) throw apiError(error);
    } finally {
      clearTimeout(timer);
      signal.removeEventListener("abort", cancel);
      // An error that follows the end is nobody's concern.
      call.on("error", () => {});
      cancel();
    }
  }
}

function pathOf(method: DescMethodUnary | DescMethodServerStreaming): string {
  return `/${method.parent.typeName}/${method.name}`;
}

function selection(labels = "", fields = "") {
  return { labels, fields };
}

/** Repeats a read once if its connection broke: the next one may lead to another server. */
async function twice<Answer>(read: () => Promise<Answer>): Promise<Answer> {
  try {
    return await read();
  } catch (error) {
    if (!(error instanceof ApiError && error.isBroken)) throw error;
    return read();
  }
}

/** The server's certificate must be valid for `host`, a name or an IP address. */
function credentialsOf({ ca, certificate, key, token }: Config, host: string): grpc.ChannelCredentials {
  const channel = grpc.credentials.createSsl(ca ?? null, key ?? null, certificate ?? null, {
    checkServerIdentity: (_name, presented) => checkServerIdentity(host, presented),
  });
  if (!token) return channel;
  const bearer = grpc.credentials.createFromMetadataGenerator((_options, callback) => {
    try {
      const value = token().trim();
      // gRPC's own error would contain the token, and would look like an outage.
      if (/[^ -~]/.test(value)) throw Object.assign(new Error("the token must be printable ASCII"), { code: grpc.status.UNAUTHENTICATED });
      const metadata = new grpc.Metadata();
      metadata.set("authorization", `Bearer ${value}`);
      callback(null, metadata);
    } catch (error) {
      callback(error as Error);
    }
  });
  return grpc.credentials.combineChannelCredentials(channel, bearer);
}

async function addressList(addresses: [string, number][]): Promise<string> {
  const looked = await Promise.allSettled(addresses.map(async ([host, port]) =>
    (await dns.lookup(host, { all: true })).map(({ address }): [string, number] => [address, port])));
  const found = looked.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
  if (found.length === 0) throw new ConfigError(`no address was found for ${addresses.map(([host]) => host).join(", ")}`);
  if (!found.some(([host]) => host.includes(":"))) return `ipv4:${found.map((address) => authority(...address)).join(",")}`;
  return `ipv6:${found.map(([host, port]) => authority(host.includes(":") ? host : `::ffff:${host}`, port)).join(",")}`;
}
