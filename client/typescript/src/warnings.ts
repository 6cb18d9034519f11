// The client's process warnings, which have the type LockdWarning and one of these codes:
//
//   LOCKD_UNREACHABLE       No node can be reached.
//   LOCKD_CREDENTIALS       A reload has failed, or a certificate has expired.
//   LOCKD_IGNORED_OPTION    An environment variable appears to be misnamed, and is ignored.
//   LOCKD_TIME_LIMIT        A leader or shard exceeded atMost, or atMost released running work.
//   LOCKD_PREPARE_FAILED    A prepare callback has thrown.
//   LOCKD_TELEMETRY_FAILED  A span processor has thrown.
//   LOCKD_RELEASE_FAILED    A release was not confirmed.
//   LOCKD_LEADER_FAILED     The function of lead has thrown after a loss or a yield.
//   LOCKD_SHARD_FAILED      The function of runShards has thrown.
//   LOCKD_POOL_REJECTED     The cluster has rejected a request of runShards, which is retried.
//   LOCKD_SHUTDOWN_WAITING  Holds from lock() have delayed a shutdown for 2 seconds.
//   LOCKD_STILL_HELD        The client was closed before holds from lock() were released.
//   LOCKD_SELF_WAIT         An unlimited request has waited 15 seconds for a hold of its own client
//                           whose user is unknown, such as one from lock().
//   LOCKD_UNRECEIVED        No code awaits or uses a slow grant. Bun cannot detect this. To avoid
//                           it with lock().then(...), await the chain, or read token or signal
//                           within 2 seconds.

import { performance } from "node:perf_hooks";

/**
 * Emits a process warning of type LockdWarning. Node.js prints it to standard error and passes it
 * to the listeners of `process.on("warning")`.
 */
export function warn(code: string, message: string): void {
  process.emitWarning(message.replace(/\p{Cc}+/gu, " "), { type: "LockdWarning", code });
}

const MAX_WARNINGS_PER_CODE = 100;
const warned = new Map<string, Set<string>>();

/** Emits a warning, unless the same one was already emitted. */
export function warnOnce(message: string, code: string): void {
  const messages = warned.get(code) ?? new Set();
  if (messages.has(message) || messages.size >= MAX_WARNINGS_PER_CODE) return;
  warned.set(code, messages.add(message));
  warn(code, message);
}

/** The times, in milliseconds after the start of an outage, of the first two warnings. */
const FIRST_WARNING = 2000;
const SECOND_WARNING = 15_000;
/** The interval between all later warnings. */
const WARNING_INTERVAL = 60_000;

/** Emits rate-limited warnings while a client cannot connect to any node. */
export class OutageWarnings {
  #outage: { start: number; nextWarning: number } | undefined;

  /** Starts an outage, unless one is in progress. */
  start(): void {
    this.#outage ??= { start: performance.now(), nextWarning: FIRST_WARNING };
  }

  end(): void {
    this.#outage = undefined;
  }

  /** Emits a warning if one is due. */
  report(cause: string): void {
    const outage = this.#outage;
    if (!outage) return;
    const elapsed = performance.now() - outage.start;
    if (elapsed < outage.nextWarning) return;
    outage.nextWarning = outage.nextWarning === FIRST_WARNING ? SECOND_WARNING : 0;
    if (outage.nextWarning <= elapsed) outage.nextWarning = elapsed + WARNING_INTERVAL;
    warn("LOCKD_UNREACHABLE", `cannot connect to any lockd node for ${Math.round(elapsed / 1000)}s: ${cause}`);
  }
}
