import type { Message } from "@bufbuild/protobuf";

import { metadataOf } from "./kinds.js";
import type { Object$ } from "./proto/forestay/api/v1/object_pb.js";
import { WatchEvent_Type, type WatchResponse } from "./proto/forestay/api/v1/objects_pb.js";

/** A change of one object. DELETED has its last state. */
export interface Event<K> {
  type: "ADDED" | "MODIFIED" | "DELETED";
  object: K;
}

function keyOf(object: Message): string {
  const metadata = metadataOf(object);
  return `${metadata?.namespace}/${metadata?.name}`;
}

/** What a watch has delivered, from which it goes on without a gap. No I/O. */
export class WatchState<K extends Message> {
  private readonly known: Map<string, K>;
  private listed: Map<string, K> | undefined;

  /** Without a revision, the first stream lists all objects. */
  constructor(public revision: bigint, objects: Iterable<K>, private readonly read: (object: Object$) => K) {
    this.known = new Map(Array.from(objects, (object) => [keyOf(object), object]));
  }

  /** The revision to watch from. From 0 on, all objects are listed first. */
  open(): bigint {
    this.listed = this.revision ? undefined : new Map();
    return this.revision;
  }

  /** The revision is compacted, or of a state before a restore: the next stream lists again. */
  expire(): void {
    this.revision = 0n;
  }

  *receive(response: WatchResponse): Iterable<Event<K>> {
    for (const event of response.events) {
      if (!event.object) continue;
      const object = this.read(event.object);
      const isDeleted = event.type === WatchEvent_Type.DELETED;
      if (!this.listed) yield* isDeleted ? this.remove(keyOf(object), object) : this.put(object);
      else if (isDeleted) this.listed.delete(keyOf(object));
      else this.listed.set(keyOf(object), object);
    }
    if (this.listed) {
      if (!response.synced) return;
      const listed = this.listed;
      this.listed = undefined;
      for (const [key, object] of [...this.known]) if (!listed.has(key)) yield* this.remove(key, object);
      for (const object of listed.values()) yield* this.put(object);
    }
    this.revision = response.revision;
  }

  private *put(object: K): Iterable<Event<K>> {
    const now = metadataOf(object);
    let before = this.known.get(keyOf(object));
    if (before && metadataOf(before)?.uid !== now?.uid) {
      yield* this.remove(keyOf(object), before);
      before = undefined;
    }
    if (!before || metadataOf(before)?.resourceVersion !== now?.resourceVersion) {
      this.known.set(keyOf(object), object);
      yield { type: before ? "MODIFIED" : "ADDED", object };
    }
  }

  private *remove(key: string, last: K): Iterable<Event<K>> {
    if (this.known.delete(key)) yield { type: "DELETED", object: last };
  }
}

/** Waits from 50 ms to 5 s, each twice the one before and up to a fifth shorter at random. */
export class Backoff {
  failures = 0;

  wait(): number {
    const delay = Math.min(50 * 2 ** this.failures++, 5000);
    return delay * (0.8 + 0.2 * Math.random());
  }
}
