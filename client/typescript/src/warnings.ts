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
export function warnOnce(message: string, code = "LOCKD_IGNORED_OPTION"): void {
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
