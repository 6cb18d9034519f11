import { randomBytes } from "node:crypto";
import { ignore, onAnyAbort, type Scope, type Signal } from "./abort.js";
import type { Attempt, CallTimeout, Context } from "./context.js";
import { limitsOf } from "./deadlines.js";
import type { Duration } from "./duration.js";
import {
  abortError,
  deadlineError,
  type ErrorKind,
  hasCode,
  LockdError,
  LockLostError,
  messageOf,
  wireError,
} from "./errors.js";
import { BaseHold, type Hold, type Names } from "./hold.js";
import { type Lease, newLease, releaseOrphan } from "./lease.js";
import { type Owner, SessionLock } from "./lock.js";
import { checkNames, type LockOptions, type LockParams, resolveLockParams } from "./lock-options.js";
import { warnIfUnreceived, watchOwnHandle } from "./lock-warnings.js";
import { releaseRetained, releaseUnclaimed } from "./min-hold.js";
import type { Value } from "./msgpack.js";
import { Nesting } from "./nesting.js";
import { ANY_ITEM, JOIN, jobOptionList, memberOptionList } from "./option-list.js";
import { OVERLOAD_MESSAGE } from "./pacer.js";
import { callLater, startTimer, stopTimer } from "./real-time.js";
import { ScheduledRun } from "./scheduled-run.js";
import type { Session } from "./session.js";
import type { WaitSpan } from "./telemetry.js";
import { TimeLimit } from "./time-limit.js";
import { checkLeaseTTL, invalid } from "./validate.js";
import { checkOutcome, type Grant, getRequest, MODES, readBlockers, readGrant, readHolderTraces } from "./views.js";
import { warn } from "./warnings.js";
import { Code, type Fields, FOREVER, NO_ID, nanoseconds, Type } from "./wire.js";

const MAX_LINKED_HOLDERS = 10;
/** The time, in milliseconds, after which a request is slow enough to pay for a stack trace. */
const SLOW_REQUEST = 500;
/** The maximum number of pending acquisitions of a client. */
export const MAX_PENDING = 100_000;
/** The shortest interval, in milliseconds, at which a pending request inspects its callers. */
const INSPECTION_INTERVAL = 25;
/** The interval is longer by that time for each this many pending requests, which bounds the cost. */
const REQUESTS_PER_INTERVAL = 10;

/** The member of a pool for which a request acquires a shard. */
export interface Member {
  /** The token of the membership. */
  readonly token: number;
  /** Aborts when the member leaves the pool. */
  readonly left: Scope;
  /** Stops the shard with the token, whose grant may not have arrived yet. */
  move(token: number): void;
}

/** Describes the call that makes a request. */
interface Role {
  isCandidate?: boolean;
  isBlock?: boolean;
  /** Whether the request is for the membership of a pool. */
  isJoin?: boolean;
  member?: Member;
}

/** A request for a lock or lease. If the session is lost, it is retried in a new session. */
export class Acquisition {
  readonly #context: Context;
  readonly #names: Names;
  readonly #options: LockOptions;
  readonly #params: LockParams;
  readonly #startTime: number;
  readonly #nesting: Nesting;
  readonly #isCandidate: boolean;
  /** Whether `withLock` receives the lock. */
  readonly #isBlock: boolean;
  readonly #member: Member | undefined;
  /** The option list of a request for a pool. It is undefined for any other request. */
  readonly #poolOptions: readonly Value[] | undefined;
  /** Resolves when the background releases that preceded this request have finished. */
  readonly #earlierReleases: Promise<unknown> | undefined;
  #span: WaitSpan | undefined;
  /** The session in which the request was last queued. */
  #queuedIn: Session | undefined;
  #isEmbargoed = false;
  /** The current wait of `#run` for the hold. */
  #waiting: PromiseWithResolvers<Hold | undefined> | undefined;
  /** The enclosing hold that made the request fail. */
  #obstacle: BaseHold | undefined;
  #inspectionTimer: NodeJS.Timeout | undefined;
  #warningTimer: NodeJS.Timeout | undefined;
  /** Aborts when the request fails. It exists only if there is a `prepare` callback. */
  readonly #failed: AbortController | undefined;
  /** Ends the minimum hold of a grant that arrived as the call was aborted. */
  #endMinHold: (() => Promise<void>) | undefined;

  constructor(
    context: Context,
    names: string | readonly string[],
    options: LockOptions,
    { isCandidate = false, isBlock = false, isJoin = false, member }: Role = {},
  ) {
    this.#context = context;
    this.#names = checkNames(names);
    this.#options = options;
    this.#isCandidate = isCandidate;
    this.#isBlock = isBlock;
    this.#member = member;
    if (member) this.#poolOptions = memberOptionList(member.token);
    else if (isJoin) this.#poolOptions = JOIN;
    else if (options.anyItem) this.#poolOptions = ANY_ITEM;
    this.#failed = options.prepare && new AbortController();
    this.#params = resolveLockParams(options, this.#names.length);
    this.#earlierReleases = context.releases.pending;
    this.#startTime = context.clock.now();
    this.#nesting = new Nesting(context, this.#names, this.#params, options);
  }

  lock(): Promise<SessionLock> {
    const locked = this.#run((session, signal) =>
      this.#params.minHold ? this.#lockWithMinHold(session, signal) : this.#lockIn(session, signal),
    );
    return this.#options.reentrant ? locked.catch((error: unknown) => this.#reenterLate(error)) : locked;
  }

  /** Re-enters the hold of a block that did not await the request from its start. */
  #reenterLate(error: unknown): Promise<SessionLock> {
    const parent = this.#obstacle;
    if (!parent || this.#nesting.ancestors.includes(parent)) throw error;
    return new Acquisition(this.#context, this.#names, { ...this.#options, parent }).lock();
  }

  async #lockWithMinHold(session: Session, signal: Signal): Promise<SessionLock> {
    try {
      return await this.#lockIn(session, signal);
    } catch (error) {
      await session.closed?.then(() => releaseUnclaimed(this.#context, session, this.#names[0])).catch(ignore);
      throw error;
    }
  }

  async #lockIn(session: Session, signal: Signal): Promise<SessionLock> {
    const reentry = this.#nesting.ancestors.length > 0 ? await this.#reenter(session, signal) : undefined;
    const owner = reentry?.owner.id ?? this.#context.newOwner();
    const grant = reentry?.grant ?? this.#readGrant(session, await this.#sendNewLock(session, owner, signal));
    if (!session.check()) throw session.signal.reason;
    if (this.#params.minHold) {
      session.lastMinHoldToken = Math.max(session.lastMinHoldToken, grant.token);
      if (!reentry) this.#endMinHold = () => releaseRetained(this.#context, session, this.#names[0], grant.token);
    }
    return new SessionLock(
      this.#context,
      this.#namesOf(grant),
      grant,
      session,
      {
        id: owner,
        mode: this.#params.mode,
        hasLockDelay: this.#params.lockDelay > 0 || Boolean(reentry?.owner.hasLockDelay),
        limit: reentry ? reentry.owner.limit : this.#newTimeLimit(grant),
      },
      !reentry && Boolean(this.#options.backgroundRelease),
      this.#span,
    );
  }

  #namesOf({ item }: Grant): Names {
    return item ? [`${this.#names[0]}/${item}`] : this.#names;
  }

  #newTimeLimit(grant: Grant): TimeLimit | undefined {
    const { atMost } = this.#params;
    return atMost ? new TimeLimit(this.#context, this.#namesOf(grant)[0], atMost) : undefined;
  }

  /** Sends an Acquire for a lock that is not a re-entry, and returns its outcome. */
  #sendNewLock(session: Session, owner: number, signal: Signal): Promise<Fields> {
    if (this.#poolOptions) return this.#sendToPool(session, owner, signal);
    const releases = this.#earlierReleases;
    const { mode, wait, priority, minHold } = this.#params;
    // To overtake a release, neither the grant nor the queue position may depend on the order.
    const isPlain = mode === "exclusive" && (wait === 0 || wait === Infinity) && !priority && !minHold;
    const mayOvertake = isPlain && !this.#options.onQueued && this.#context.releases.followers === 0;
    if (releases && mayOvertake) return this.#overtake(session, { owner, withhold: releases }, signal);
    return this.#sendInOrder(session, { owner }, signal);
  }

  /** Is like `#sendNewLock` for a pool. The request of a member is repeated after each move. */
  async #sendToPool(session: Session, owner: number, signal: Signal): Promise<Fields> {
    for (;;) {
      const outcome = await this.#sendInOrder(session, { owner }, signal);
      if (!this.#member || outcome.number(0) !== Code.Move) return outcome;
      this.#member.move(outcome.number(1));
    }
  }

  /**
   * Sends an Acquire without waiting for the earlier releases, which saves a round trip. One of
   * their holds may cause a rejection, so a rejected request is repeated after them.
   */
  async #overtake(session: Session, request: Request, signal: Signal): Promise<Fields> {
    try {
      const outcome = await this.#send(session, request, signal);
      if (outcome.number(0) === Code.Granted) return outcome;
    } catch (error) {
      if (signal.aborted || session.signal.aborted) throw error;
    }
    return await this.#sendInOrder(session, { owner: request.owner }, signal);
  }

  lease(duration: Duration): Promise<Lease> {
    const ttl = checkLeaseTTL(duration);
    return this.#run(async (session, signal) => {
      if (this.#findHoldingAncestor(session)) throw this.#alreadyHeldError();
      const id = randomBytes(16);
      let sent = -Infinity; // The time in the backlog does not count against the lease.
      const onSend = (): void => {
        sent = this.#context.clock.now();
      };
      const request = { owner: this.#context.newOwner(), leaseId: id, leaseTTL: ttl, onSend };
      const grant = await this.#acquireInOrder(session, request, signal).catch(async (error: unknown) => {
        // If the session has ended, release any lease that was granted to it. Wait until the
        // session is closed first, because the request cannot be granted after that.
        if (sent > -Infinity) await session.closed?.then(() => releaseOrphan(this.#context, this.#names[0], id));
        throw error;
      });
      // A repeated grant has no slot number if its lease has ended. A renewal reports the cause.
      const hasEnded = this.#params.mode === "slot" && grant.slot === undefined;
      const names = this.#namesOf(grant);
      const lease = await newLease(this.#context, names, grant, id, ttl, hasEnded ? -Infinity : sent, signal);
      lease.lockDelay = this.#params.lockDelay;
      return lease;
    });
  }

  /** Returns the innermost ancestor that holds one of the names in the session. */
  #findHoldingAncestor(session: Session): { hold: Hold; owner: Owner } | undefined {
    if (this.#params.mode === "slot") return undefined;
    for (const hold of this.#nesting.ancestors) {
      const owner = hold instanceof SessionLock ? hold.ownerIn(session) : undefined;
      const overlaps = hold.names.some((name) => this.#names.includes(name));
      if (owner && owner.mode !== "slot" && overlaps && hold.held) return { hold, owner };
    }
    return undefined;
  }

  /** Re-enters the lock if an ancestor holds it, and otherwise returns undefined. */
  async #reenter(session: Session, signal: Signal): Promise<{ grant: Grant; owner: Owner } | undefined> {
    const ancestor = this.#findHoldingAncestor(session);
    if (!ancestor) return undefined;
    const { hold, owner } = ancestor;
    if (!this.#options.reentrant || owner.mode !== this.#params.mode || hold.names.length > 1) {
      // A try without a parent finds the lock busy.
      if (this.#params.wait === 0 && !this.#options.parent) return undefined;
      throw this.#alreadyHeldError();
    }
    if (this.#params.atMost)
      throw invalid("atMost", this.#options.atMost, "no limit for a re-entry, which shares that of its hold");
    using _ = owner.limit?.requests.track();
    // The minimum hold time can apply to the ancestor even if the request gets no response.
    if (this.#params.minHold) session.lastMinHoldToken = Math.max(session.lastMinHoldToken, hold.token);
    if (hold instanceof SessionLock) hold.markReentered();
    // The cluster ignores the value of a re-entry.
    const { value } = this.#params;
    if (value) await session.commands.run(Type.SetValue, [hold.name, hold.token, NO_ID, value]);
    // The ancestor's hold can end while the request is in flight.
    try {
      const grant = await this.#acquireInOrder(session, { owner: owner.id, noWait: true }, signal);
      if (grant.token === hold.token) return { grant, owner };
      // The ancestor's hold has ended, and this is a new hold. Release it, because another nested
      // request may also have entered it.
      await session.commands.run(Type.Release, [this.#names[0], grant.token]);
      if (this.#params.minHold) await releaseRetained(this.#context, session, this.#names[0], grant.token);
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
    const { signal, deadline, parent, reentrant } = this.#options;
    if (context.pendingAcquisitions >= MAX_PENDING)
      throw new LockdError("unavailable", `${OVERLOAD_MESSAGE} (${MAX_PENDING} requests are pending)`);
    using scope = context.scope(
      signal,
      this.#params.wait,
      (reason) => abortError(reason, this.#timeoutKind),
      this.#timeout,
    );
    const nesting = this.#nesting;
    const limits = limitsOf({ deadline }, parent?.signal, this.#member?.left);
    using _ = limits[0] && onAnyAbort(limits, (reason) => scope.abort(this.#deadlineError(reason)));
    const { draining } = context.lifecycle;
    if (draining.aborted) await this.#abortUnlessNested(scope);
    if (reentrant && nesting.mayBeHeld && !parent) await nesting.adoptCallers();
    if (scope.aborted) await context.lifecycle.refuse(scope.reason);
    this.#span = context.telemetry.startWait(this.#names, this.#params.mode);
    const granted = context.background(context.withSession(attempt, scope));
    const onDraining = draining.listen(() => this.#wake());
    context.pendingAcquisitions++;
    try {
      const untilWoken = this.#interruptible(granted, scope);
      this.#scheduleInspection(INSPECTION_INTERVAL);
      let hold = await untilWoken();
      while (!hold) {
        this.#inspect(scope);
        if (draining.aborted) await this.#abortUnlessNested(scope);
        hold = await untilWoken();
      }
      if (hold instanceof BaseHold) this.#describeRequest(hold);
      // A very short lease may have expired on arrival. The caller receives it nevertheless.
      const mustBeHeld = hold instanceof SessionLock || hold.held;
      this.#span?.granted(hold);
      // Application code, such as a span processor, may have blocked since the grant.
      if (parent?.signal?.aborted || scope.aborted) throw scope.reason;
      if (mustBeHeld && !hold.held && hasCode(hold.signal.reason, "lost", "broken")) throw hold.signal.reason;
      if (hold instanceof SessionLock) {
        hold.markReceived();
        const isHandle = !this.#isBlock && !this.#isCandidate;
        if (isHandle && context.clock.now() - this.#startTime >= SLOW_REQUEST) warnIfUnreceived(hold);
      }
      return hold;
    } catch (cause) {
      void context.background(granted.then((hold) => this.#discard(hold), ignore));
      if (hasCode(cause, "not-acquired", "deadlock")) this.#obstacle = nesting.inspect(true);
      const error = this.#obstacle ? this.#alreadyHeldError() : cause;
      this.#failed?.abort(error);
      this.#span?.failed(error);
      throw error;
    } finally {
      context.pendingAcquisitions--;
      onDraining[Symbol.dispose]();
      stopTimer(this.#inspectionTimer);
      stopTimer(this.#warningTimer);
    }
  }

  #describeRequest(hold: BaseHold): void {
    const { job } = this.#params;
    hold.setRequest(this.#params, this.#nesting.ancestors, this.#options);
    if (job?.isRun) hold.markRun(job, job.every ? new ScheduledRun(this.#context, hold, job) : undefined);
  }

  /** The timeout of `runOnce`. A standby outlasts it, because the node ends the wait after an outage. */
  get #timeout(): CallTimeout | undefined {
    const duration = this.#params.job?.timeout;
    return duration ? { duration, mayWait: () => this.#queuedIn !== undefined } : undefined;
  }

  get #timeoutKind(): ErrorKind {
    return this.#queuedIn?.isResponsive && !this.#isEmbargoed ? "busy" : "unavailable";
  }

  #deadlineError(reason: unknown): unknown {
    const kind = this.#timeoutKind;
    const failure = () => (this.#isEmbargoed ? wireError(Code.Embargo) : this.#context.unavailable());
    const cause = kind === "busy" ? "the lock is in use" : failure().message;
    return deadlineError(reason, `${this.#names.join(", ")}: ${cause}`, kind);
  }

  /** Returns a function that is like `abortable`, but resolves to undefined at a call of `#wake`. */
  #interruptible<T extends Hold>(granted: Promise<T>, scope: Scope): () => Promise<T | undefined> {
    let isSettled = false;
    scope.listen(() => this.#waiting?.reject(scope.reason));
    granted.then(
      (hold) => {
        isSettled = true;
        this.#waiting?.resolve(hold);
      },
      (error: unknown) => {
        isSettled = true;
        this.#waiting?.reject(error);
      },
    );
    return () => {
      scope.throwIfAborted();
      this.#waiting = Promise.withResolvers();
      return isSettled ? granted : (this.#waiting.promise as Promise<T | undefined>);
    };
  }

  /**
   * Makes the call inspect its callers, which only the function that they await can find.
   *
   * This must not be a closure in a field. V8 allocates such a closure in the old generation, where
   * it would keep the whole request alive until the next full collection.
   */
  #wake(): void {
    this.#waiting?.resolve(undefined);
  }

  /** Ends the wait if an enclosing hold prevents the grant. */
  #inspect(scope: Scope): void {
    if (scope.aborted) return;
    this.#obstacle = this.#nesting.inspect(this.#queuedIn !== undefined);
    if (this.#obstacle) scope.abort(this.#alreadyHeldError());
    else
      this.#scheduleInspection(
        INSPECTION_INTERVAL * Math.ceil(this.#context.pendingAcquisitions / REQUESTS_PER_INTERVAL),
      );
  }

  /** A block can start to await the request at any time, and no event reports that. */
  #scheduleInspection(delay: number): void {
    stopTimer(this.#inspectionTimer);
    if (this.#nesting.needsInspection) this.#inspectionTimer = startTimer(() => this.#wake(), delay).unref();
  }

  /** Applies a shutdown, which serves only the requests that running work needs. */
  async #abortUnlessNested(scope: Scope): Promise<void> {
    const { lifecycle } = this.#context;
    const isNested = this.#nesting.ancestors.length > 0 || (await lifecycle.locks.callers()).length > 0;
    if (this.#isCandidate || !isNested) scope.abort(lifecycle.draining.reason);
  }

  /** Releases a hold that the caller has not received. */
  #discard(hold: Hold): Promise<void> {
    if (hold instanceof SessionLock) hold.markUnused();
    return hold.release().finally(this.#endMinHold);
  }

  async #acquireInOrder(session: Session, request: Request, signal: Signal): Promise<Grant> {
    return this.#readGrant(session, await this.#sendInOrder(session, request, signal));
  }

  #sendInOrder(session: Session, request: Request, signal: Signal): Promise<Fields> {
    return this.#context.releases.afterEarlier(this.#earlierReleases, signal, () =>
      this.#send(session, request, signal),
    );
  }

  #send(session: Session, request: Request, signal: Signal): Promise<Fields> {
    const { owner, noWait, withhold, onSend, leaseId = NO_ID, leaseTTL = 0 } = request;
    const { mode, slots, count, priority, value, lockDelay, minHold, wait, job } = this.#params;
    const options = this.#poolOptions ?? (job ? jobOptionList(job) : null);
    const { reentrant, parent } = this.#options;
    const trace = this.#span?.trace;
    // A hold without metadata inherits the metadata of its session.
    const metadata = trace || leaseTTL || this.#isCandidate ? this.#context.metadata(trace, this.#isCandidate) : null;
    const fields = (): Value[] => [
      this.#names,
      MODES.indexOf(mode) + 1,
      slots,
      noWait ? 0 : this.#remainingWait(),
      owner,
      Boolean(reentrant),
      nanoseconds(lockDelay),
      leaseId,
      nanoseconds(leaseTTL),
      value,
      metadata,
      priority,
      count,
      parent?.token ?? 0,
      nanoseconds(minHold),
      options,
    ];
    const type = options ? Type.AcquireWithOptions : minHold ? Type.AcquireWithMinHold : Type.Acquire;
    const onQueued = (ahead: number, isEmbargoed: boolean) => {
      this.#isEmbargoed = isEmbargoed;
      this.#reportQueued(session, ahead);
    };
    const prepare = () => this.#prepare();
    const names = this.#names;
    const deadline = noWait || wait === 0 ? Infinity : this.#startTime + wait;
    const command = { type, names, deadline, trace, fields, withhold, onSend, onQueued, prepare };
    return session.commands.acquire(command, signal);
  }

  /** Throws if the outcome is not a grant. */
  #readGrant(session: Session, outcome: Fields): Grant {
    this.#span?.answered(session, readBlockers(outcome));
    const grant = readGrant(checkOutcome(outcome, ...this.#names));
    if (this.#poolOptions && this.#poolOptions !== JOIN && !grant.item)
      throw new LockLostError(`${this.#names[0]}: the item was lost before its grant arrived`);
    return grant;
  }

  #remainingWait(): number | bigint {
    if (this.#params.wait === Infinity) return FOREVER;
    if (this.#params.wait === 0) return 0;
    // 0 would turn the request into a try.
    return Math.max(nanoseconds(this.#startTime + this.#params.wait - this.#context.clock.now()), 1);
  }

  /** Runs the `prepare` callback. A failure does not affect the request. */
  async #prepare(): Promise<void> {
    if (!this.#failed) return;
    try {
      await this.#options.prepare?.(this.#failed.signal);
    } catch (error) {
      if (!this.#failed.signal.aborted)
        warn("LOCKD_PREPARE_FAILED", `${this.#names[0]}: prepare failed: ${messageOf(error)}`);
    }
  }

  #reportQueued(session: Session, ahead: number): void {
    const isRepeated = this.#queuedIn !== undefined;
    this.#queuedIn = session;
    if (isRepeated) return;
    if (this.#nesting.needsInspection) this.#wake();
    // Another holder can free a slot or an item.
    const isDivided = this.#params.mode === "slot" || this.#poolOptions !== undefined;
    const mayHang = this.#params.wait === Infinity && !isDivided && !this.#isCandidate;
    if (mayHang) this.#warningTimer = watchOwnHandle(this.#names, this.#context.lifecycle.locks);
    callLater(() => this.#options.onQueued?.(ahead));
    this.#span?.queued(ahead, async () => {
      const response = await this.#context.request(Type.Get, getRequest(this.#names[0], MAX_LINKED_HOLDERS));
      return readHolderTraces(response.fields);
    });
  }
}

/** The fields of an Acquire that do not come from the caller's options. */
interface Request {
  owner: number;
  noWait?: boolean;
  withhold?: Promise<unknown>;
  leaseId?: Buffer;
  leaseTTL?: number;
  onSend?(): void;
}
