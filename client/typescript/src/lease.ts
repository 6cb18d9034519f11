import { randomBytes } from "node:crypto";
import { abortable, backoff, ignore, type Signal, sleep } from "./abort.js";
import { safetyMargin, validityPeriod } from "./clock.js";
import type { CallOptions, Context } from "./context.js";
import type { Duration } from "./duration.js";
import { type LockBrokenError, LockdError, LockLostError } from "./errors.js";
import { BaseHold, type Hold, MAX_POLL_INTERVAL, type Names } from "./hold.js";
import { leaseQuery, lookUpLease, type Ref, UNKNOWN_FLOOR } from "./lease-lookup.js";
import type { Entry } from "./lease-registry.js";
import type { Value } from "./msgpack.js";
import { LOST, releaseOptionList } from "./option-list.js";
import { checkOptions } from "./options.js";
import { type Result, type ResultOptions, resultInOptions } from "./result.js";
import { RELEASE_LEASE, RENEW, SET_VALUE } from "./signatures.js";
import type { Response } from "./transport.js";
import { checkBytes, checkDuration, checkLeaseTTL, checkName, DAY } from "./validate.js";
import { checkOutcome, type Grant, readBreak, readGrant, readLease, readLeaseTokens } from "./views.js";
import { Code, nanoseconds, Type } from "./wire.js";

/** The options of the release of a lease. */
export interface ReleaseOptions extends CallOptions, ResultOptions {
  /**
   * Keeps the lock unavailable for this long, and at most until the lease would have expired. The
   * lease itself ends immediately.
   */
  after?: Duration | undefined;
}

/** A hold with its own TTL that outlives its client. It is not renewed automatically. */
export interface Lease extends Hold {
  /**
   * The reference, in the form ID.TOKEN.NAME. Any process that has it can renew, take over or
   * release the lease.
   */
  readonly ref: string;
  /**
   * Describes an operator's request to break the lease, if a renewal has reported one. The lease
   * can be renewed until the grace period ends, and should be released before then.
   */
  readonly pendingBreak?: LockBrokenError | undefined;
  /**
   * Extends the lease to `ttl` from now. A renewal never shortens a lease. `ttl` defaults
   * to the original TTL.
   *
   * During a break, a renewal that ends within the grace period sets `pendingBreak`. A longer one
   * rejects with `broken`, and a late one with `not-held`. The error's `cause` is a LockBrokenError
   * if the node has the details.
   */
  renew(options?: CallOptions & { ttl?: Duration | undefined }): Promise<void>;
  /**
   * Releases the lease, like `Hold.release`. If the options are invalid or a call with `after`
   * fails, the lock stays unavailable until the lease expires or `release` is called again. The end
   * of an `await using` block does not release it.
   */
  release(options?: ReleaseOptions): Promise<void>;
  /** Replaces the value that other clients can read. It does not renew the lease. */
  setValue(value: string | Uint8Array, options?: CallOptions): Promise<void>;
}

export function parseRef(text: string): Ref {
  // Trailing spaces are part of the name, but a trailing line break is not.
  const [, id, token, name] = /^\s*([\da-f]{32})\.(\d+)\.(.*[^\r\n])[\r\n]*$/is.exec(text) ?? [];
  if (!id || !name || !Number.isSafeInteger(Number(token))) {
    // The error omits the text, which may contain a secret.
    throw new LockdError("invalid", "invalid lease reference: expected ID.TOKEN.NAME");
  }
  return [checkName(name), Buffer.from(id, "hex"), Number(token)];
}

/**
 * Validates the options of a release. After a mistake, the end of a block keeps the lease, because
 * the caller may have intended a delay.
 */
export function readReleaseOptions(
  context: Context,
  [, id, token]: Ref,
  options: ReleaseOptions | undefined,
  extra: readonly unknown[],
): { delay: number; result: Result | undefined; signal: AbortSignal | undefined } {
  try {
    const checked = checkOptions(RELEASE_LEASE, options, extra);
    const delay = checkDuration("after", checked.after ?? 0, 0, 30 * DAY);
    return { delay, result: resultInOptions(checked), signal: checked.signal };
  } catch (error) {
    for (const lease of context.leases.handles(token, id)) lease.keepOnDispose();
    throw error;
  }
}

/** Implements Lease, and tracks the validity deadline on the local clock. */
export class LeaseImpl extends BaseHold implements Lease, Entry {
  pendingBreak: LockBrokenError | undefined;
  /** It is undefined if the lease was obtained by reference. */
  lockDelay: number | undefined;
  readonly #ref: Ref;
  readonly #ttl: number;
  #validUntil: number;
  /** The safety margin that was subtracted from `#validUntil`. */
  #margin: number;
  #expiry: LockLostError | undefined;
  #keepOnDispose = false;
  #released: Promise<void> | undefined;

  /** `sent` must be no later than the time at which the cluster started the TTL. */
  constructor(context: Context, names: Names, grant: Grant, id: Buffer, ttl: number, sent: number) {
    super(context, names, grant);
    this.#ref = [this.name, id, this.token];
    this.#ttl = ttl;
    this.#validUntil = sent + validityPeriod(ttl);
    this.#margin = safetyMargin(ttl);
    context.leases.add(this);
  }

  get ref(): string {
    const [name, id, token] = this.#ref;
    return `${id.toString("hex")}.${token}.${name}`;
  }

  // The timer starts only when the signal is read, because a running timer would keep an unused
  // lease from being garbage collected.
  override get signal(): AbortSignal {
    this.watchDeadline();
    return super.signal;
  }

  async renew(options?: CallOptions & { ttl?: Duration | undefined }, ...extra: never[]): Promise<void> {
    const { ttl: duration, signal } = checkOptions(RENEW, options, extra);
    const ttl = duration === undefined ? this.#ttl : checkLeaseTTL(duration);
    this.throwIfEnded();
    await sendRenewal(this.context, this.#ref, ttl, signal);
    this.throwIfEnded();
  }

  override async release(options?: ReleaseOptions, ...extra: never[]): Promise<void> {
    const { delay, result, signal } = readReleaseOptions(this.context, this.#ref, options, extra);
    if (result) this.setResult(result);
    this.check();
    // A delayed release cannot have the option lost, so it would skip the lock-delay.
    if (this.isLost && delay > 0 && this.lockDelay !== 0) this.throwIfEnded();
    const released = this.#released ?? releaseLease(this.context, this.#ref, delay, this.result, this.isLost);
    // A repeated release cannot distinguish its own effect from an expiry.
    const recorded = this.succeededRun?.record(released.then(() => !this.#expired));
    await this.awaitRelease(recorded ?? released, signal);
    if (result) this.throwIfSuccessRefused();
  }

  /** Releases the lease, unless that would turn a failed delayed release into an immediate one. */
  override async [Symbol.asyncDispose](): Promise<void> {
    if (this.#released || !this.#keepOnDispose) await super[Symbol.asyncDispose]();
  }

  hasId(id: Buffer): boolean {
    const [, own] = this.#ref;
    return own.equals(id);
  }

  handleRenewal(sent: number, ttl: number, broken: LockBrokenError | undefined): void {
    this.pendingBreak ??= broken;
    const validUntil = sent + validityPeriod(ttl);
    if (this.held && validUntil > this.#validUntil) [this.#validUntil, this.#margin] = [validUntil, safetyMargin(ttl)];
  }

  handleRelease(result: Promise<void>, delayed: boolean): void {
    this.#released ??= result;
    if (delayed) {
      this.keepOnDispose();
      result.catch(() => {
        if (this.#released === result) this.#released = undefined;
      });
    }
    if (this.#expired) this.markEnded(this.#expiredError());
  }

  keepOnDispose(): void {
    this.#keepOnDispose = true;
  }

  async setValue(value: string | Uint8Array, options?: CallOptions, ...extra: never[]): Promise<void> {
    const { signal } = checkOptions(SET_VALUE, options, extra);
    this.throwIfEnded();
    await setLeaseValue(this.context, this.#ref, value, signal);
  }

  protected override get validUntil(): number {
    return this.#validUntil;
  }

  protected override get pollInterval(): number {
    return Math.min(this.#margin, MAX_POLL_INTERVAL);
  }

  protected override check(): void {
    if (this.#expired) this.end(this.#expiredError());
  }

  get #expired(): boolean {
    return this.context.clock.now() >= this.#validUntil;
  }

  #expiredError(): LockLostError {
    this.#expiry ??= new LockLostError(`the lease of ${this.name} has expired`);
    return this.#expiry;
  }
}

async function sendRenewal(
  context: Context,
  ref: Ref,
  ttl: number,
  signal?: Signal,
): Promise<{ grant: Grant; sent: number; broken: LockBrokenError | undefined }> {
  const [name, id, token] = ref;
  const request = [...ref, nanoseconds(ttl)];
  using renewal = context.leases.startRenewal(token);
  const response = await context.request(Type.RenewLease, request, signal, { atOnce: true });
  const broken = response.revoked && readBreak(response.revoked);
  if (response.fields.struct(3).number(0) === Code.Gone)
    context.leases.end(token, new LockLostError(`the lease of ${name} has ended`, broken && { cause: broken }));
  const grant = { ...readLeaseGrant(response, name), token };
  renewal.throwIfEnded();
  for (const lease of context.leases.handles(token, id)) lease.handleRenewal(response.sent, ttl, broken);
  return { grant, sent: response.sent, broken };
}

/** Throws if the outcome is an error. If the lease was broken, the error's cause has the details. */
function readLeaseGrant({ fields, revoked }: Response, name: string): Grant {
  try {
    return readGrant(checkOutcome(fields.struct(3), name));
  } catch (error) {
    if (!revoked || !(error instanceof LockdError)) throw error;
    const cause = readBreak(revoked);
    throw new LockdError(error.code, `${error.message}: ${cause.message}`, { cause });
  }
}

export async function renewLease(context: Context, ref: Ref, ttl: number, signal?: AbortSignal): Promise<Lease> {
  const [name, id, token] = ref;
  const [handle] = context.leases.handles(token, id);
  // The query must not delay the renewal. A release that overlaps either of them fails the call.
  using renewal = context.leases.startRenewal(token);
  const [{ grant, sent, broken }, known] = await Promise.all([
    sendRenewal(context, ref, ttl, signal),
    handle ?? lookUpLease(context, ref, signal),
  ]);
  renewal.throwIfEnded();
  const unknown = { ...grant, floor: grant.floor || UNKNOWN_FLOOR };
  const lease = new LeaseImpl(context, known?.names ?? [name], known ?? unknown, id, ttl, sent);
  lease.pendingBreak = broken;
  return lease;
}

/**
 * Creates a lease from a grant. If the request was slow, the remaining TTL is unknown, so the lease
 * is renewed first.
 */
export async function newLease(
  context: Context,
  names: Names,
  grant: Grant,
  id: Buffer,
  ttl: number,
  firstSent: number,
  signal?: Signal,
): Promise<LeaseImpl> {
  const ref: Ref = [names[0], id, grant.token];
  try {
    const slow = context.clock.now() - firstSent > safetyMargin(ttl);
    const sent = slow ? (await sendRenewal(context, ref, ttl, signal)).sent : firstSent;
    return new LeaseImpl(context, names, grant, id, ttl, sent);
  } catch (error) {
    void context.background(releaseLease(context, ref));
    throw error;
  }
}

export async function takeLease(context: Context, ref: Ref, ttl: number, signal: Signal): Promise<Lease> {
  signal.throwIfAborted();
  const [name, oldId, token] = ref;
  const pendingIds = context.leases.pendingTakeoverIds;
  const key = oldId.toString("hex");
  // The names are read first, because a failure after the takeover would lose the new lease.
  const [handle] = context.leases.handles(token, oldId);
  const known = handle ?? (await lookUpLease(context, ref, signal));
  const earlierId = pendingIds.get(key);
  pendingIds.delete(key); // Concurrent calls must not receive the same grant.
  const id = earlierId ?? randomBytes(16);
  const reason = new LockdError("released", `the lease of ${name} was taken over`);
  // The earlier call may have requested a different TTL, so a retry always renews the lease.
  const firstSent = earlierId ? -Infinity : context.clock.now();
  const pending = context.leases.trackEnd(token, reason, () => sendTakeover(context, ref, id, ttl, signal));
  const keepId = (error: unknown): never => {
    if ((signal.aborted || earlierId) && !pendingIds.has(key)) pendingIds.set(key, id);
    throw error;
  };
  const response = await pending.catch(keepId);
  const grant = readLeaseGrant(response, name);
  // An earlier call has already replaced the lease that was looked up.
  const current = known ?? (await lookUpLease(context, [name, id, grant.token], signal).catch(() => undefined));
  // The signal must not abort the renewal, whose failure would release the lease.
  return await abortable(newLease(context, current?.names ?? [name], grant, id, ttl, firstSent), signal).catch(keepId);
}

async function sendTakeover(context: Context, ref: Ref, id: Buffer, ttl: number, signal: Signal): Promise<Response> {
  const trace = context.telemetry.currentTrace();
  const fields = [...ref, id, nanoseconds(ttl), context.metadata(trace)];
  const [, , token] = ref;
  const onInDoubt = () => context.leases.markInDoubt(token);
  const request = { type: Type.TakeLease, trace, fields: () => fields, onInDoubt };
  for (let attempt = 0; ; attempt++) {
    const response = await context.transport.request(request, signal);
    if (response.fields.struct(3).number(0) !== Code.Embargo) return response;
    await sleep(backoff(attempt), signal);
  }
}

/** Sets the value of a lease. The command needs a session, but any session can send it. */
export async function setLeaseValue(
  context: Context,
  [name, id, token]: Ref,
  value: string | Uint8Array,
  signal: AbortSignal | undefined,
): Promise<void> {
  const fields = [name, token, id, checkBytes("value", value)];
  const trace = context.telemetry.currentTrace();
  const outcome = await context.call(signal, (scope) => {
    scope.throwIfAborted();
    const send = () => context.withSession((session) => session.commands.run(Type.SetValue, fields, trace), scope);
    return abortable(context.releases.after(scope, send), scope);
  });
  if (outcome.number(0) === Code.NotHeld)
    context.leases.end(token, new LockLostError(`the lease of ${name} has ended`));
  checkOutcome(outcome, name);
}

/**
 * Releases a lease, retrying until the cluster responds or the client is closed. The lock stays
 * unavailable for `delay` milliseconds. A lease that `isLost` ends as expired.
 */
export function releaseLease(context: Context, ref: Ref, delay = 0, result?: Result, isLost = false): Promise<void> {
  const [, id, token] = ref;
  // The handles must have the promise before they end, because a listener may release them again.
  const released = Promise.withResolvers<void>();
  const handles = context.leases.handles(token, id);
  for (const lease of handles) lease.handleRelease(released.promise, delay > 0);
  // Another process may have renewed the lease, so a release by reference is sent even after a loss.
  const needsLockDelay = handles.every((lease) => lease.isLost) && handles.some((lease) => lease.lockDelay);
  const options = releaseOptionList(result);
  if ((isLost || needsLockDelay) && delay === 0) options.push(...LOST);
  sendRelease(context, ref, delay, options).then(released.resolve, released.reject);
  return released.promise;
}

async function sendRelease(context: Context, ref: Ref, delay: number, options: Value[]): Promise<void> {
  const [name, , token] = ref;
  let attempts = 0;
  const fields = () => {
    attempts++;
    return [...ref, nanoseconds(delay), options];
  };
  const trace = context.telemetry.currentTrace();
  const type = delay ? Type.ReleaseLeaseAfter : Type.ReleaseLease;
  const onInDoubt = () => context.leases.markInDoubt(token);
  const request = { type, trace, fields, onInDoubt };
  const send = () => context.releases.after(undefined, () => context.transport.request(request));
  const response = await context.leases.trackEnd(token, new LockdError("released", `${name} was released`), send);
  const outcome = response.fields.struct(3);
  const releasedByEarlierAttempt = attempts > 1 && outcome.number(0) === Code.Gone;
  if (!releasedByEarlierAttempt) checkOutcome(outcome, name);
}

/**
 * Releases a lease that may have been granted just as the requesting session ended. If `name` is a
 * pool, the lease has the name of an item.
 */
export async function releaseOrphan(context: Context, name: string, id: Buffer): Promise<void> {
  const response = await context.transport.request({ type: Type.Get, fields: () => leaseQuery(name, id) });
  const [token] = readLeaseTokens(response.fields, () => id);
  if (!token) return;
  const [leased = name] = readLease(response.fields, token)?.names ?? [];
  await releaseLease(context, [leased, id, token]).catch(ignore);
}
