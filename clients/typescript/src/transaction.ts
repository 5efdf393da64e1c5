import { clone, create, type DescMessage, type Message, type MessageInitShape } from "@bufbuild/protobuf";

import { ApiError, TransactionError } from "./errors.js";
import { warnOfUnsent } from "./json.js";
import { reader } from "./kinds.js";
import { type CommitRequestSchema, type CommitResponse, type Write, WriteSchema } from "./proto/forestay/api/v1/transactions_pb.js";
import type { ApplyOptions, DeleteOptions, PatchOptions, Requests, WriteOptions } from "./requests.js";

/** Collects writes to different objects, with the arguments of `Client`'s methods. Nothing is sent before `commit`. */
export class Transaction {
  private readonly writes: { kind: DescMessage; write: Write; applied?: object }[] = [];

  constructor(
    private readonly requests: Requests,
    private readonly send: (request: MessageInitShape<typeof CommitRequestSchema>) => Promise<CommitResponse>,
    private readonly warn: (warning: string) => void,
  ) {}

  create<S extends DescMessage>(kind: S, object: MessageInitShape<S>): this {
    return this.add(kind, { case: "create", value: this.requests.write(kind, object) });
  }

  update<S extends DescMessage>(kind: S, object: MessageInitShape<S>): this {
    return this.add(kind, { case: "update", value: this.requests.write(kind, object) });
  }

  apply<S extends DescMessage>(kind: S, object: MessageInitShape<S>, options: Pick<ApplyOptions, "force"> = {}): this {
    return this.add(kind, { case: "patch", value: this.requests.apply(kind, object, options) }, object);
  }

  patch(kind: DescMessage, name: string, patch: object, options: Omit<PatchOptions, "dryRun" | "status"> = {}): this {
    return this.add(kind, { case: "patch", value: this.requests.patch(kind, name, patch, options) });
  }

  delete(kind: DescMessage, name: string, options: Omit<DeleteOptions, "dryRun"> = {}): this {
    return this.add(kind, { case: "delete", value: this.requests.delete(kind, name, options) });
  }

  /** Returns the object of each write, in order. Throws `TransactionError` and stores nothing if any write is rejected. */
  async commit({ dryRun }: WriteOptions = {}): Promise<Message[]> {
    const { accepted, results } = await this.send({ writes: this.writes.map(({ write }) => write), dryRun });
    for (const warning of results.flatMap(({ warnings }) => warnings)) this.warn(warning);
    if (!accepted) throw new TransactionError(new Map(results.flatMap(({ failure }, index) => (failure ? [[index, new ApiError(failure)]] : []))));
    return this.writes.map(({ kind, applied }, index) => {
      const stored = reader(kind)(results[index]?.object);
      warnOfUnsent(kind, applied, stored, this.warn);
      return stored;
    });
  }

  private add(kind: DescMessage, request: MessageInitShape<typeof WriteSchema>["request"], applied?: object): this {
    // A copy, because the caller may reuse its object for the next write.
    this.writes.push({ kind, write: clone(WriteSchema, create(WriteSchema, { request })), applied });
    return this;
  }
}
