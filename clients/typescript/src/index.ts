/**
 * A client of Forestay's API: typed objects over gRPC, with failover between the masters.
 *
 * Kinds are in a module per group and version: "forestay/core/v1", "forestay/apps/v1", "forestay/meta/v1".
 */
export { Client, type ListOptions, type LogOptions, type ObjectList, type WatchOptions } from "./client.js";
export { type Config, ConfigError, configFromKubeconfig, configInPod } from "./config.js";
export { type CustomObject, customResource, type CustomResourceOptions } from "./custom.js";
export { ApiError, TransactionError } from "./errors.js";
export { toJson } from "./json.js";
export { ownerReference } from "./kinds.js";
export type { ApplyOptions, DeleteOptions, PatchOptions, WriteOptions } from "./requests.js";
export { Sandbox, SandboxError, type SandboxOptions } from "./sandbox.js";
export type { Transaction } from "./transaction.js";
export type { Event } from "./watch.js";
