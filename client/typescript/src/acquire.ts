import { randomBytes } from "node:crypto";
import { abortable, ignore, Scope } from "./abort.js";
import type { CallOptions, Context } from "./context.js";
import { hasCode, LockdError, wireError } from "./errors.js";
import { BaseHold, type Hold, type Names } from "./hold.js";
import { type Lease, newLease, releaseOrphan } from "./lease.js";
import { type Owner, SessionLock } from "./lock.js";
import type { Value } from "./msgpack.js";
import type { Session } from "./session.js";
import type { WaitSpan } from "./telemetry.js";
import { checkBytes, checkDuration, checkInteger, checkName, checkTTL, invalid } from "./validate.js";
import { checkOutcome, type Grant, getRequest, MODES, type Mode, readGrant, readHolderTraces } from "./views.js";
import { Code, type Fields, FOREVER, NO_ID, nanoseconds, Type } from "./wire.js";

const MAX_NAMES = 64;
const MAX_SLOTS = 1 << 20;
const MAX_PRIORITY = 100;
const MAX_LINKED_HOLDERS = 10;
/** The position of the slot in an outcome. Nodes that ignore count and priority do not send it. */
const SLOT_FIELD = 7;

/** All times are in milliseconds. `signal` aborts the wait, not the hold. */
export interface LockOptions extends CallOptions {
  /** The longest time in the queue, after which the call rejects with not-acquired. Default: no limit. */
  wait?: number | undefined;
  /** Asks as a reader. Readers hold the lock together. */
  shared?: boolean | undefined;
  /** Makes the lock a semaphore with this many slots. All its users must give the same number. */
  slots?: number | undefined;
  /** How many of the slots to take. Default: 1. */
  count?: number | undefined;
  /** From 0 to 100. A request waits ahead of those with a lower priority. */
  priority?: number | undefined;
  /** What others see when they read or watch the lock, up to 64 KiB. */
  value?: string | Uint8Array | undefined;
  /** Keeps the lock taken for this long if the hold expires. */
  lockDelay?: number | undefined;
  /** The hold under which this one is taken. The cluster then refuses a deadlock, and the wait ends if the parent does. */
  parent?: Hold | undefined;
  /** Re-enters the lock if `parent` or one of its ancestors holds it. Release each level. */
  reentrant?: boolean | undefined;
  /** Called once if the request has to wait, with the number of waiters ahead of it. */
  onQueued?: ((ahead: number) => void) | undefined;
}

export interface LeaseOptions extends Omit<LockOptions, "reentrant"> {
  /** How long the lease lasts, from a second to 30 days. */
  ttl: number;
}

/** One call for a lock or a lease. If its session is lost while it waits, it asks again in the next one. */
export class Acquisition {
  readonly #context: Context;
  readonly #names: Names;
  readonly #options: LockOptions;
  readonly #mode: Mode;
  readonly #value: Buffer;
  readonly #wait: number;
  readonly #began: number;
  readonly #ancestors: BaseHold[];
  #span: WaitSpan | undefined;
  #queued = false;

  constructor(context: Context, names: string | readonly string[], options: LockOptions) {
    this.#context = context;
    this.#names = checkNames(names);
    this.#options = checkOptions({ ...options });
    this.#mode = options.slots ? "slot" : options.shared ? "shared" : "exclusive";
    this.#value = checkBytes("value", options.value ?? "");
    this.#wait = options.wait ?? Infinity;
    this.#began = context.clock.now();
    this.#ancestors = options.parent instanceof BaseHold ? options.parent.lineage() : [];
  }

  lock(): Promise<SessionLock> {
    return this.#run(async (session, signal) => {
      const reentry = await this.#reenter(session, signal);
      const owner = reentry?.owner ?? this.#context.newOwner();
      const grant = reentry?.grant ?? (await this.#ask(session, { owner }, signal));
      if (!session.check()) throw session.signal.reason;
      return new SessionLock(this.#context, this.#names, grant, session, { id: owner, mode: this.#mode });
    });
  }

  lease(ttl: number): Promise<Lease> {
    checkTTL("ttl", ttl);
    return this.#run(async (session, signal) => {
      if (this.#holdingAncestor(session)) throw this.#alreadyHeld();
      const id = randomBytes(16);
      const request = { owner: this.#context.newOwner(), leaseId: id, leaseTTL: ttl };
      const sent = this.#context.clock.now();
      const grant = await this.#ask(session, request, signal).catch(async (error: unknown) => {
        // Once the cluster has ended the session, it cannot grant the request any more.
        await session.closed?.then(() => releaseOrphan(this.#context, this.#names[0], id));
        throw error;
      });
      return await newLease(this.#context, this.#names, grant, id, ttl, sent);
    });
  }

  /** Returns the innermost ancestor that holds one of the names in the session. */
  #holdingAncestor(session: Session): { hold: Hold; owner: Owner } | undefined {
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
    const ancestor = this.#holdingAncestor(session);
    if (!ancestor) return undefined;
    const { hold, owner } = ancestor;
    if (!this.#options.reentrant || owner.mode !== this.#mode || hold.names.length > 1) throw this.#alreadyHeld();
    // The ancestor's hold can end while the request is in flight.
    try {
      const grant = await this.#ask(session, { owner: owner.id, noWait: true }, signal);
      if (grant.token === hold.token) return { grant, owner: owner.id };
      await session.commands.run(Type.Release, [this.#names[0], grant.token]); // A sibling may have entered it too.
    } catch (error) {
      if (!hasCode(error, "not-acquired", "already-held")) throw error;
    }
    return undefined;
  }

  #alreadyHeld(): LockdError {
    return wireError(Code.AlreadyHeld, `${this.#names.join(", ")}: an enclosing hold has this lock already`);
  }

  async #run<T extends Hold>(attempt: Attempt<T>): Promise<T> {
    const context = this.#context;
    using call = context.scope(this.#options.signal, this.#wait);
    using scope = new Scope(call.signal, this.#options.parent?.signal);
    scope.signal.throwIfAborted();
    this.#span = context.telemetry.startWait(this.#names, this.#mode);
    const granted = context.background(this.#inAnySession(attempt, scope.signal));
    try {
      const hold = await abortable(granted, scope.signal);
      if (hold instanceof BaseHold) hold.setAncestors(this.#ancestors);
      this.#span?.granted(hold);
      return hold;
    } catch (error) {
      this.#span?.failed(error);
      void context.background(granted.then((unwanted) => unwanted.release(), ignore));
      throw error;
    }
  }

  async #inAnySession<T>(attempt: Attempt<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      const session = await this.#context.session(signal);
      try {
        return await attempt(session, signal);
      } catch (error) {
        if (signal.aborted || error !== session.signal.reason) throw error;
      }
    }
  }

  async #ask(session: Session, request: Request, signal: AbortSignal): Promise<Grant> {
    const { owner, noWait, leaseId = NO_ID, leaseTTL = 0 } = request;
    const { slots = 0, count = 0, priority = 0, lockDelay = 0, reentrant, parent } = this.#options;
    const trace = this.#span?.trace;
    // Without metadata of its own, a hold is shown with that of its session.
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
    ];
    const onQueued = (ahead: number) => this.#reportQueued(ahead);
    const ignored = (outcome: Fields) => this.#ignored(outcome);
    const outcome = await session.commands.acquire({ name: this.#names[0], trace, fields, onQueued, ignored }, signal);
    return readGrant(checkOutcome(outcome, ...this.#names));
  }

  /**
   * Returns an error if a node granted or queued the request but ignored part of it. The parent is
   * exempt: it only enables deadlock detection, and does not affect the grant.
   */
  #ignored(outcome: Fields): LockdError | undefined {
    const { count = 0, priority = 0 } = this.#options;
    const granted = outcome.number(0) === Code.Granted || outcome.number(0) === Code.Reentered;
    if (!granted && outcome.number(0) !== Code.Queued) return undefined;
    const oldNode = !outcome.has(SLOT_FIELD);
    const unsupported = (option: string) =>
      new LockdError("unsupported", `${this.#names[0]}: the node does not support ${option}: upgrade it`);
    if (count > 1 && (oldNode || (granted && outcome.number(SLOT_FIELD) === 0))) return unsupported("count");
    return priority > 0 && oldNode ? unsupported("priority") : undefined;
  }

  #remainingWait(): number | bigint {
    if (this.#wait === Infinity) return FOREVER;
    if (this.#wait === 0) return 0;
    // A repeat must not turn a wait into a try.
    return Math.max(nanoseconds(this.#began + this.#wait - this.#context.clock.now()), 1);
  }

  #reportQueued(ahead: number): void {
    if (this.#queued) return;
    this.#queued = true;
    queueMicrotask(() => this.#options.onQueued?.(ahead));
    this.#span?.queued(ahead, async () => {
      const answer = await this.#context.request(Type.Get, getRequest(this.#names[0], MAX_LINKED_HOLDERS));
      return readHolderTraces(answer.fields);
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

function checkNames(given: string | readonly string[]): Names {
  const names = [given].flat().map(checkName);
  const [first, ...rest] = names;
  if (!first || names.length > MAX_NAMES || new Set(names).size < names.length) {
    throw invalid("the list of names", given, `1 to ${MAX_NAMES} different names`);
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
  if (count !== undefined && !slots) throw invalid("count", count, "it only together with slots");
  if (count !== undefined) checkInteger("count", count, 1, slots);
  return options;
}
