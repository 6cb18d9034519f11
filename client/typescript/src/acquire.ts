import { randomBytes } from "node:crypto";
import { abortable, ignore, Scope } from "./abort.js";
import type { CallOptions, Context } from "./context.js";
import type { Duration } from "./duration.js";
import { hasCode, LockdError, wireError } from "./errors.js";
import { BaseHold, type Hold, type Names } from "./hold.js";
import { type Lease, newLease, releaseOrphan } from "./lease.js";
import { type Owner, SessionLock } from "./lock.js";
import { releaseRetained, releaseUnclaimed } from "./min-hold.js";
import type { Value } from "./msgpack.js";
import { host } from "./realm.js";
import type { Session } from "./session.js";
import type { WaitSpan } from "./telemetry.js";
import { checkBytes, checkDuration, checkInteger, checkName, checkTTL, DAY, invalid } from "./validate.js";
import { checkOutcome, type Grant, getRequest, MODES, type Mode, readGrant, readHolderTraces } from "./views.js";
import { Code, type Fields, FOREVER, NO_ID, nanoseconds, Type } from "./wire.js";

const MAX_NAMES = 64;
const MAX_SLOTS = 1 << 20;
const MAX_PRIORITY = 100;
const MAX_MIN_HOLD = 30 * DAY;
const MAX_LINKED_HOLDERS = 10;
/** The position of the slot in an outcome. Nodes that ignore count and priority do not send it. */
const SLOT_FIELD = 7;

/**
 * Options for acquiring a lock. Durations are in milliseconds. `signal` aborts only the wait and
 * has no effect once the lock is held.
 */
export interface LockOptions extends CallOptions {
  /** The maximum time to wait before rejecting with `not-acquired`. Default: no limit. */
  wait?: number | undefined;
  /** Acquires the lock in shared (read) mode. */
  shared?: boolean | undefined;
  /** Uses the lock as a semaphore with this many slots. All clients must use the same number. */
  slots?: number | undefined;
  /** The number of slots to acquire. Default: 1. */
  count?: number | undefined;
  /** The queue priority, from 0 to 100. Higher priorities are granted first. */
  priority?: number | undefined;
  /** A value of up to 64 KiB that other clients can read or watch. */
  value?: string | Uint8Array | undefined;
  /** How long the lock stays unavailable if the hold expires. */
  lockDelay?: number | undefined;
  /**
   * The minimum hold time, at most 30 days. The lock stays unavailable for this long after the
   * grant, even if it is released earlier or the process exits. A break or a handover ends it.
   */
  atLeast?: Duration | undefined;
  /**
   * The enclosing hold. Setting it enables deadlock detection, and aborts the wait if the parent
   * ends.
   */
  parent?: Hold | undefined;
  /** Re-enters the lock if `parent` or an ancestor holds it. Each level must be released. */
  reentrant?: boolean | undefined;
  /** Called once if the request has to wait, with the number of waiters ahead of it. */
  onQueued?: ((ahead: number) => void) | undefined;
}

export interface LeaseOptions extends Omit<LockOptions, "reentrant" | "atLeast"> {
  /** The duration of the lease, from 1 second to 30 days. */
  ttl: number;
}

/** A request for a lock or lease. If the session is lost, it is retried in a new session. */
export class Acquisition {
  readonly #context: Context;
  readonly #names: Names;
  readonly #options: LockOptions;
  readonly #mode: Mode;
  readonly #value: Buffer;
  readonly #wait: number;
  /** The minimum hold time, or 0. */
  readonly #minHold: number;
  readonly #startTime: number;
  readonly #ancestors: BaseHold[];
  #span: WaitSpan | undefined;
  #queued = false;
  /** Ends the minimum hold of a grant that arrived as the call was aborted. */
  #endMinHold: (() => Promise<void>) | undefined;

  constructor(context: Context, names: string | readonly string[], options: LockOptions) {
    this.#context = context;
    this.#names = checkNames(names);
    this.#options = checkOptions({ ...options });
    this.#mode = options.slots ? "slot" : options.shared ? "shared" : "exclusive";
    this.#value = checkBytes("value", options.value ?? "");
    this.#wait = options.wait ?? Infinity;
    this.#minHold = options.atLeast === undefined ? 0 : checkDuration("atLeast", options.atLeast, 1, MAX_MIN_HOLD);
    this.#startTime = context.clock.now();
    this.#ancestors = options.parent instanceof BaseHold ? options.parent.activeAncestry() : [];
  }

  lock(): Promise<SessionLock> {
    return this.#run(async (session, signal) => {
      try {
        return await this.#lockIn(session, signal);
      } catch (error) {
        if (!this.#minHold) throw error;
        await session.closed?.then(() => releaseUnclaimed(this.#context, session, this.#names[0])).catch(ignore);
        if (!hasCode(error, "unsupported")) throw error;
        const message = `${this.#names[0]}: atLeast requires cluster version 5 (upgrade all nodes)`;
        throw new LockdError("unsupported", message, { cause: error });
      }
    });
  }

  async #lockIn(session: Session, signal: AbortSignal): Promise<SessionLock> {
    const reentry = await this.#reenter(session, signal);
    const owner = reentry?.owner ?? this.#context.newOwner();
    const grant = reentry?.grant ?? (await this.#sendAcquire(session, { owner }, signal));
    if (!session.check()) throw session.signal.reason;
    if (this.#minHold) {
      session.lastMinHoldToken = Math.max(session.lastMinHoldToken, grant.token);
      if (!reentry) this.#endMinHold = () => releaseRetained(this.#context, session, this.#names[0], grant.token);
    }
    return new SessionLock(this.#context, this.#names, grant, session, { id: owner, mode: this.#mode });
  }

  lease(ttl: number): Promise<Lease> {
    checkTTL("ttl", ttl);
    if (this.#minHold) throw invalid("atLeast", this.#options.atLeast, "only ttl for a lease");
    return this.#run(async (session, signal) => {
      if (this.#findHoldingAncestor(session)) throw this.#alreadyHeldError();
      const id = randomBytes(16);
      const request = { owner: this.#context.newOwner(), leaseId: id, leaseTTL: ttl };
      const sent = this.#context.clock.now();
      const grant = await this.#sendAcquire(session, request, signal).catch(async (error: unknown) => {
        // If the session has ended, release any lease that was granted to it. Wait until the
        // session is closed first, because the request cannot be granted after that.
        await session.closed?.then(() => releaseOrphan(this.#context, this.#names[0], id));
        throw error;
      });
      return await newLease(this.#context, this.#names, grant, id, ttl, sent);
    });
  }

  /** Returns the innermost ancestor that holds one of the names in the session. */
  #findHoldingAncestor(session: Session): { hold: Hold; owner: Owner } | undefined {
    if (this.#mode === "slot") return undefined;
    for (const hold of this.#ancestors) {
      const owner = hold instanceof SessionLock ? hold.ownerIn(session) : undefined;
      const overlaps = hold.names.some((name) => this.#names.includes(name));
      if (owner && owner.mode !== "slot" && overlaps && hold.held) return { hold, owner };
    }
    return undefined;
  }

  /** Re-enters the lock if an ancestor holds it, and otherwise returns undefined. */
  async #reenter(session: Session, signal: AbortSignal): Promise<{ grant: Grant; owner: number } | undefined> {
    const ancestor = this.#findHoldingAncestor(session);
    if (!ancestor) return undefined;
    const { hold, owner } = ancestor;
    if (!this.#options.reentrant || owner.mode !== this.#mode || hold.names.length > 1) throw this.#alreadyHeldError();
    // The ancestor's hold can end while the request is in flight.
    try {
      const grant = await this.#sendAcquire(session, { owner: owner.id, noWait: true }, signal);
      if (grant.token === hold.token) return { grant, owner: owner.id };
      // The ancestor's hold has ended, and this is a new hold. Release it, because another nested
      // request may also have entered it.
      await session.commands.run(Type.Release, [this.#names[0], grant.token]);
      if (this.#minHold) await releaseRetained(this.#context, session, this.#names[0], grant.token);
    } catch (error) {
      if (!hasCode(error, "not-acquired", "already-held")) throw error;
    }
    return undefined;
  }

  #alreadyHeldError(): LockdError {
    return wireError(Code.AlreadyHeld, `${this.#names.join(", ")}: already held by an enclosing hold`);
  }

  async #run<T extends Hold>(attempt: Attempt<T>): Promise<T> {
    const context = this.#context;
    using call = context.scope(this.#options.signal, this.#wait);
    using scope = new Scope(call.signal, this.#options.parent?.signal);
    scope.signal.throwIfAborted();
    this.#span = context.telemetry.startWait(this.#names, this.#mode);
    const granted = context.background(this.#retryAcrossSessions(attempt, scope.signal));
    try {
      const hold = await abortable(granted, scope.signal);
      if (hold instanceof BaseHold) hold.setAncestors(this.#ancestors);
      this.#span?.granted(hold);
      return hold;
    } catch (error) {
      this.#span?.failed(error);
      void context.background(granted.then((hold) => hold.release().finally(this.#endMinHold), ignore));
      throw error;
    }
  }

  async #retryAcrossSessions<T>(attempt: Attempt<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      const session = await this.#context.session(signal);
      try {
        return await attempt(session, signal);
      } catch (error) {
        if (signal.aborted || error !== session.signal.reason) throw error;
      }
    }
  }

  async #sendAcquire(session: Session, request: Request, signal: AbortSignal): Promise<Grant> {
    const { owner, noWait, leaseId = NO_ID, leaseTTL = 0 } = request;
    const { slots = 0, count = 0, priority = 0, lockDelay = 0, reentrant, parent } = this.#options;
    const trace = this.#span?.trace;
    // A hold without metadata inherits the metadata of its session.
    const metadata = trace || leaseTTL ? this.#context.metadata(trace) : null;
    const fields = (): Value[] => [
      this.#names,
      MODES.indexOf(this.#mode) + 1,
      slots,
      noWait ? 0 : this.#remainingWait(),
      owner,
      Boolean(reentrant),
      nanoseconds(lockDelay),
      leaseId,
      nanoseconds(leaseTTL),
      this.#value,
      metadata,
      priority,
      count,
      parent?.token ?? 0,
      nanoseconds(this.#minHold),
    ];
    // An older node rejects the separate type, whereas it would ignore the field.
    const type = this.#minHold ? Type.AcquireWithMinHold : Type.Acquire;
    const onQueued = (ahead: number) => this.#reportQueued(ahead);
    const unsupportedOptionError = (outcome: Fields) => this.#unsupportedOptionError(outcome);
    const outcome = await session.commands.acquire(
      { type, name: this.#names[0], trace, fields, onQueued, unsupportedOptionError },
      signal,
    );
    return readGrant(checkOutcome(outcome, ...this.#names));
  }

  /**
   * Returns an error if a node granted or queued the request but ignored an option. `parent` is
   * exempt, because it only enables deadlock detection and does not affect the grant.
   */
  #unsupportedOptionError(outcome: Fields): LockdError | undefined {
    const { count = 0, priority = 0 } = this.#options;
    const granted = outcome.number(0) === Code.Granted || outcome.number(0) === Code.Reentered;
    if (!granted && outcome.number(0) !== Code.Queued) return undefined;
    const oldNode = !outcome.has(SLOT_FIELD);
    const unsupported = (option: string) =>
      new LockdError("unsupported", `${this.#names[0]}: the node does not support ${option} (upgrade the node)`);
    if (count > 1 && (oldNode || (granted && outcome.number(SLOT_FIELD) === 0))) return unsupported("count");
    return priority > 0 && oldNode ? unsupported("priority") : undefined;
  }

  #remainingWait(): number | bigint {
    if (this.#wait === Infinity) return FOREVER;
    if (this.#wait === 0) return 0;
    // The minimum is 1 ns, because 0 would turn the retry into a non-blocking request.
    return Math.max(nanoseconds(this.#startTime + this.#wait - this.#context.clock.now()), 1);
  }

  #reportQueued(ahead: number): void {
    if (this.#queued) return;
    this.#queued = true;
    host.queueMicrotask(() => this.#options.onQueued?.(ahead));
    this.#span?.queued(ahead, async () => {
      const response = await this.#context.request(Type.Get, getRequest(this.#names[0], MAX_LINKED_HOLDERS));
      return readHolderTraces(response.fields);
    });
  }
}

type Attempt<T> = (session: Session, signal: AbortSignal) => Promise<T>;

/** The fields of an Acquire that do not come from the caller's options. */
interface Request {
  owner: number;
  noWait?: boolean;
  leaseId?: Buffer;
  leaseTTL?: number;
}

function checkNames(input: string | readonly string[]): Names {
  const names = [input].flat().map(checkName);
  const [first, ...rest] = names;
  if (!first || names.length > MAX_NAMES || new Set(names).size < names.length) {
    throw invalid("lock names", input, `1 to ${MAX_NAMES} distinct names`);
  }
  return [first, ...rest];
}

function checkOptions(options: LockOptions): LockOptions {
  const { wait = Infinity, lockDelay = 0, priority = 0, shared, slots, count } = options;
  if (wait !== Infinity) checkDuration("wait", wait);
  checkDuration("lockDelay", lockDelay);
  checkInteger("priority", priority, 0, MAX_PRIORITY);
  if (slots !== undefined) checkInteger("slots", slots, 1, MAX_SLOTS);
  if (slots && shared) throw invalid("shared", shared, "either shared or slots");
  if (count !== undefined && !slots) throw invalid("count", count, "slots to be set as well");
  if (count !== undefined) checkInteger("count", count, 1, slots);
  return options;
}
