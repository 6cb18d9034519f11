import { abortable, backoff, onAbort, type Signal, sleep } from "./abort.js";
import type { Connection } from "./connection.js";
import type { CallOptions, Context } from "./context.js";
import { LockdError, wireError } from "./errors.js";
import { callLater, wallClock } from "./real-time.js";
import { TimeSlice } from "./time-slice.js";
import { checkName, checkPrefix, invalid } from "./validate.js";
import {
  type EndReason,
  type Holder,
  omitEmpty,
  readClientInfo,
  readEndReason,
  readMode,
  type Waiter,
} from "./views.js";
import { type Fields, type Message, NO_ID, Type } from "./wire.js";

/** A node that is in contact with the leader sends a message at least every 3 seconds. */
const READ_TIMEOUT = 8000;
const MAX_OFFSET = 2n ** 64n - 1n;
const WAIT_END_REASONS: Record<number, string> = {
  2: "granted",
  6: "timed out",
  7: "cancelled",
  8: "not held",
  10: "already held",
  12: "session ended",
  27: "skipped",
  34: "no pool",
  35: "move",
};

export interface WatchOptions extends CallOptions {
  /** Treats the name as a prefix and watches all matching locks. */
  prefix?: boolean | undefined;
  /** Starts with a `resync` event, the current holders and waiters, and a `current` event. */
  current?: boolean | undefined;
  /** Resumes after the event with this revision. */
  after?: string | undefined;
  /** Called once when the watch has started. All later events are delivered. */
  onStart?: (() => void) | undefined;
}

interface Change {
  name: string;
  revision: string;
  at: Date;
  /** True if the event describes existing state after a resync, rather than a change. */
  current: boolean;
  /** During a resync, the number of holders and waiters that were omitted. */
  more: number;
}

/**
 * A change to a lock. A `resync` event invalidates all earlier events. The current state follows as
 * `granted` and `waiting` events, and a `current` event marks the end of that state. In `breaking`
 * and `ended` events, `by` is the operator who broke the hold, and `byAccount` is that operator's
 * authenticated identity. In an `ended` event, `how` is the reason the hold ended.
 */
export type WatchEvent =
  | { kind: "resync"; revision: string }
  | { kind: "current"; revision: string }
  | (Change & Holder & { kind: "granted" })
  | (Change & Holder & { kind: "value" })
  | (Change & Holder & { kind: "breaking"; by: string; byAccount?: string; reason: string; until: Date })
  | (Change & Holder & { kind: "ended"; how: EndReason; by: string; byAccount?: string; reason: string })
  | (Change & Waiter & { kind: "waiting" })
  | (Change & Waiter & { kind: "gave-up"; reason: string })
  | (Change & { kind: "slots"; slots: number });

interface Revision {
  incarnation: Buffer;
  index: number;
  /** The position within the events of the log entry. 0 means the end of the entry. */
  offset: number;
}

function formatRevision({ incarnation, index, offset }: Revision): string {
  return `${incarnation.toString("hex")}-${index}${offset ? `.${offset}` : ""}`;
}

function parseRevision(text: string): Revision {
  const [, incarnation, index, offset = 0] = /^\s*([\da-f]{32})-(\d{1,16})(?:\.(\d{1,16}))?\s*$/i.exec(text) ?? [];
  if (!incarnation) throw invalid("after", text, "the revision of an event");
  return { incarnation: Buffer.from(incarnation, "hex"), index: Number(index), offset: Number(offset) };
}

interface WatcherOptions extends WatchOptions {
  /** Lets the node omit the waiters and their events. */
  omitWaiters?: boolean;
}

/** Watches locks on a dedicated connection, and resumes on another node after a failure. */
export class Watcher {
  readonly #context: Context;
  readonly #name: string;
  readonly #options: WatcherOptions;
  #revision: Revision;
  /**
   * True until the complete state has arrived. While it is true, each new connection requests the
   * state again.
   */
  #needsState: boolean;
  #started = false;
  #failures = 0;
  /** The wall-clock time at which cluster time was 0. */
  #epoch = 0;

  constructor(context: Context, name: string, options: WatcherOptions) {
    this.#context = context;
    this.#name = options.prefix ? checkPrefix(name) : checkName(name);
    this.#options = options;
    this.#revision =
      options.after === undefined ? { incarnation: NO_ID, index: 0, offset: 0 } : parseRevision(options.after);
    this.#needsState = Boolean(options.current);
  }

  async *events(): AsyncGenerator<WatchEvent, void> {
    const { dialer, releases } = this.#context;
    using scope = this.#context.scope(this.#options.signal, Infinity);
    if (scope.aborted) await this.#context.lifecycle.refuse(scope.reason);
    let connection: Connection | undefined;
    using _ = onAbort(scope, () => connection?.close());
    if (releases.pending) await abortable(releases.pending, scope);
    for (;;) {
      connection = await dialer.dialPreferred(scope, connection?.endpoint, true);
      try {
        yield* this.#stream(connection, scope);
      } catch (error) {
        scope.throwIfAborted();
        if (error instanceof LockdError && error.code !== "unavailable") throw error;
      } finally {
        connection.close();
      }
      dialer.ranking.penalize(connection.node);
      await sleep(backoff(this.#failures++), scope);
    }
  }

  async *#stream(connection: Connection, signal: Signal): AsyncGenerator<WatchEvent, void> {
    const { incarnation, index, offset } = this.#revision;
    const trace = this.#context.telemetry.currentTrace() ?? null;
    const prefix = Boolean(this.#options.prefix);
    connection.send(Type.Watch, [
      1,
      trace,
      this.#name,
      prefix,
      this.#needsState,
      incarnation,
      index,
      offset || MAX_OFFSET,
      Boolean(this.#options.omitWaiters),
    ]);
    const slice = new TimeSlice(); // The application handles hundreds of events for each chunk.
    for (;;) {
      await slice.check();
      signal.throwIfAborted();
      const event = this.#receive(await connection.read(READ_TIMEOUT), connection);
      if (event) yield event;
    }
  }

  #receive({ type, fields }: Message, connection: Connection): WatchEvent | undefined {
    const { incarnation } = connection;
    switch (type) {
      case Type.Failure:
        throw wireError(fields.number(1), fields.string(4));
      case Type.Nodes:
        this.#context.dialer.update(connection, fields.number(0), fields.structs(1));
        break;
      case Type.Reply:
        if (this.#revision.index === 0 && !this.#needsState)
          this.#revision = { incarnation, index: fields.number(1), offset: 0 };
        if (!this.#started) callLater(() => this.#options.onStart?.());
        this.#epoch = wallClock() - fields.milliseconds(2);
        this.#started = true;
        this.#failures = 0;
        break;
      case Type.Resync:
        this.#needsState = true;
        // Use an incarnation that no cluster has. A watch that resumes from this revision then
        // receives the whole state again.
        this.#revision = { incarnation: NO_ID, index: Math.max(fields.number(1), 1), offset: 0 };
        return { kind: "resync", revision: formatRevision(this.#revision) };
      case Type.Changed:
        return this.#handleChanged(fields, { incarnation, index: fields.number(1), offset: fields.number(2) });
    }
    return undefined;
  }

  #handleChanged(message: Fields, revision: Revision): WatchEvent | undefined {
    const epoch = wallClock() - message.milliseconds(3);
    const isHeartbeat = message.number(0) === 0;
    if (!isHeartbeat) {
      if (!this.#needsState) this.#revision = revision;
      this.#epoch = Math.min(this.#epoch, epoch); // Event times must not be in the future.
      return readEvent(message, this.#revision, this.#epoch);
    }
    this.#epoch = epoch;
    // A lagging node must not move the revision backward.
    if (revision.index >= this.#revision.index || !revision.incarnation.equals(this.#revision.incarnation))
      this.#revision = revision;
    if (!this.#needsState) return undefined;
    this.#needsState = false;
    return { kind: "current", revision: formatRevision(this.#revision) };
  }
}

function readEvent(message: Fields, revision: Revision, epoch: number): WatchEvent | undefined {
  const date = (position: number) => new Date(epoch + message.milliseconds(position));
  const change = {
    name: message.string(4),
    revision: formatRevision(revision),
    at: date(3),
    current: message.number(2) === 0,
    more: message.number(19),
  };
  const waiter = {
    ...change,
    ...readClientInfo(message.bytes(14), message.string(20)),
    mode: readMode(message.number(7)),
    since: date(8),
    value: message.bytes(13),
  };
  const holder = { ...waiter, token: message.number(9) };
  const operator = {
    by: message.string(16),
    reason: message.string(17),
    ...omitEmpty({ byAccount: message.string(21) }),
  };
  switch (message.number(0)) {
    case 1:
      return { kind: "granted", ...holder };
    case 2:
      return { kind: "ended", ...holder, ...operator, how: readEndReason(message.number(11)) };
    case 3:
      return { kind: "waiting", ...waiter };
    case 4:
      return { kind: "gave-up", ...waiter, reason: WAIT_END_REASONS[message.number(12)] ?? "unknown" };
    case 5:
      return { kind: "value", ...holder };
    case 6:
      return { kind: "breaking", ...holder, ...operator, until: date(18) };
    case 7:
      return { kind: "slots", ...change, slots: message.number(15) };
    default:
      return undefined; // Ignore event kinds from newer versions.
  }
}
