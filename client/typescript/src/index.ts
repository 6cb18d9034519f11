/// <reference lib="esnext.disposable" preserve="true" />
/// <reference types="node" preserve="true" />

export type { BreakOptions } from "./break.js";
export { Client, type GetOptions, type ShutdownOptions } from "./client.js";
export type { ClientOptions, SessionState } from "./config.js";
export type { CallOptions } from "./context.js";
export type { Duration } from "./duration.js";
export type { CampaignOptions } from "./election.js";
export {
  type ErrorCode,
  type ErrorKind,
  LockBrokenError,
  LockdError,
  LockLostError,
  MissedError,
  MovedError,
  SkippedError,
  TimeLimitError,
  YieldedError,
} from "./errors.js";
export type { Hold } from "./hold.js";
export type { Lease, ReleaseOptions } from "./lease.js";
export type { HandOverOptions, Lock } from "./lock.js";
export type { LeaseOptions, LockOptions } from "./lock-options.js";
export type { PoolOptions } from "./pool.js";
export type { Preference } from "./preference.js";
export type { Outcome, Result, ResultOptions } from "./result.js";
export { currentLock, type RunOnceDecorator, type RunOnceOptions, runOnce } from "./run-once.js";
export type { ShardOptions } from "./shards.js";
export type {
  ClientInfo,
  EndReason,
  Holder,
  Liveness,
  LockInfo,
  LockSummary,
  Mode,
  PendingBreak,
  TokenCheck,
  Waiter,
} from "./views.js";
export type { WatchEvent, WatchOptions } from "./watch.js";
