import { randomBytes } from "node:crypto";
import { backoff, ignore, sleep } from "./abort.js";
import { margin, reach } from "./clock.js";
import type { CallOptions, Context } from "./context.js";
import { LockdError, LockLostError } from "./errors.js";
import { BaseHold, type Hold, type Names } from "./hold.js";
import { checkName, checkTTL } from "./validate.js";
import { checkOutcome, type Grant, getRequest, readGrant, readLeaseToken } from "./views.js";
import { Code, type Fields, NO_ID, nanoseconds, Type } from "./wire.js";

/** A hold that ends at a deadline and outlives its client. Nothing renews it but `renew`. */
export interface Lease extends Hold {
  /** ID.TOKEN.NAME. Any program that knows it can renew, take over or release the lease. */
  readonly ref: string;
  /** Makes the lease last `ttl` milliseconds from now, and never shortens it. Default: the TTL that it began with. */
  renew(options?: CallOptions & { ttl?: number | undefined }): Promise<void>;
}

/** The fields that name a lease in a request. */
type Ref = [name: string, id: Buffer, token: number];

export function parseRef(text: string): Ref {
  // Blanks at the end belong to the name; a line ending does not.
  const [, id, token, name] = /^\s*([\da-f]{32})\.(\d+)\.(.+?)[\r\n]*$/is.exec(text) ?? [];
  if (!id || !name || !Number.isSafeInteger(Number(token))) {
    throw new LockdError("invalid", "invalid lease reference: expected ID.TOKEN.NAME"); // The text may hold a secret.
  }
  return [checkName(name), Buffer.from(id, "hex"), Number(token)];
}

export class TimedLease extends BaseHold implements Lease {
  readonly #ref: Ref;
  readonly #ttl: number;
  #validUntil: number;

  /** `sent` is a time before the cluster began to count the TTL. */
  constructor(context: Context, names: Names, grant: Grant, id: Buffer, ttl: number, sent: number) {
    super(context, names, grant);
    this.#ref = [this.name, id, this.token];
    this.#ttl = ttl;
    this.#validUntil = sent + reach(ttl);
    context.leases.add(this);
  }

  get ref(): string {
    const [name, id, token] = this.#ref;
    return `${id.toString("hex")}.${token}.${name}`;
  }

  // The timer starts only here, so that a lease which is left to another program can be collected.
  override get signal(): AbortSignal {
    this.watchDeadline();
    return super.signal;
  }

  async renew({ ttl = this.#ttl, signal }: CallOptions & { ttl?: number | undefined } = {}): Promise<void> {
    this.throwIfEnded();
    const { sent } = await sendRenewal(this.context, this.#ref, ttl, signal);
    this.throwIfEnded();
    this.#validUntil = Math.max(this.#validUntil, sent + reach(ttl));
  }

  protected override get validUntil(): number {
    return this.#validUntil;
  }

  protected override check(): void {
    if (this.context.clock.now() >= this.#validUntil) this.end(new LockLostError(`the lease of ${this.name} has expired`));
  }

  protected override sendRelease(): Promise<void> {
    return releaseLease(this.context, this.#ref);
  }
}

async function sendRenewal(context: Context, ref: Ref, ttl: number, signal?: AbortSignal): Promise<{ grant: Grant; sent: number }> {
  const [name, , token] = ref;
  const request = [...ref, nanoseconds(checkTTL("ttl", ttl))];
  const send = () => context.request(Type.RenewLease, request, signal);
  const { fields, sent } = await context.leases.renewing(token, send);
  const outcome = fields.struct(3);
  if (outcome.number(0) === Code.Gone) context.leases.end(token, new LockLostError(`the lease of ${name} has ended`));
  return { grant: { ...readGrant(checkOutcome(outcome, name)), token }, sent };
}

export async function renewLease(context: Context, ref: Ref, ttl: number, signal?: AbortSignal): Promise<Lease> {
  const { grant, sent } = await sendRenewal(context, ref, ttl, signal);
  const [name, id] = ref;
  return new TimedLease(context, [name], grant, id, ttl, sent);
}

/** Turns a grant into a lease. If the request took long, nobody knows how much of the TTL is left, so it renews first. */
export async function newLease(context: Context, names: Names, grant: Grant, id: Buffer, ttl: number, firstSent: number): Promise<Lease> {
  const ref: Ref = [names[0], id, grant.token];
  try {
    const slow = context.clock.now() - firstSent > margin(ttl);
    return new TimedLease(context, names, grant, id, ttl, slow ? (await sendRenewal(context, ref, ttl)).sent : firstSent);
  } catch (error) {
    void context.background(releaseLease(context, ref));
    throw error;
  }
}

export async function takeLease(context: Context, ref: Ref, ttl: number, signal: AbortSignal): Promise<Lease> {
  signal.throwIfAborted();
  checkTTL("ttl", ttl);
  const [name, oldId, token] = ref;
  const unanswered = context.leases.unansweredTakeovers;
  const key = oldId.toString("hex");
  const earlier = unanswered.get(key);
  unanswered.delete(key); // Two calls at once must not get the same grant.
  const id = earlier ?? randomBytes(16);
  const reason = new LockdError("released", `the lease of ${name} was taken over`);
  // The earlier call may have asked for another TTL, so a repeat always renews.
  const firstSent = earlier ? -Infinity : context.clock.now();
  const response = context.leases.ending(token, reason, () => sendTakeover(context, ref, id, ttl, signal));
  const outcome = await response.catch((error: unknown) => {
    if ((signal.aborted || earlier) && !unanswered.has(key)) unanswered.set(key, id);
    throw error;
  });
  return await newLease(context, [name], readGrant(checkOutcome(outcome, name)), id, ttl, firstSent);
}

async function sendTakeover(context: Context, ref: Ref, id: Buffer, ttl: number, signal: AbortSignal): Promise<Fields> {
  const trace = context.telemetry.currentTrace();
  const fields = [...ref, id, nanoseconds(ttl), context.metadata(trace)];
  for (let attempt = 0; ; attempt++) {
    const outcome = (await context.transport.request({ type: Type.TakeLease, trace, fields: () => fields }, signal)).fields.struct(3);
    if (outcome.number(0) !== Code.Embargo) return outcome;
    await sleep(backoff(attempt), signal);
  }
}

/** Repeats the release until the cluster answers or the client has closed. */
export async function releaseLease(context: Context, ref: Ref): Promise<void> {
  const [name, , token] = ref;
  let copies = 0;
  const fields = () => {
    copies++;
    return ref;
  };
  const trace = context.telemetry.currentTrace();
  const send = () => context.transport.request({ type: Type.ReleaseLease, trace, fields });
  const answer = await context.leases.ending(token, new LockdError("released", `${name} was released`), send);
  const outcome = answer.fields.struct(3);
  const releasedByOtherCopy = copies > 1 && outcome.number(0) === Code.Gone;
  if (!releasedByOtherCopy) checkOutcome(outcome, name);
}

/** Releases a lease that may have been granted while the session that asked for it ended. */
export async function releaseOrphan(context: Context, name: string, id: Buffer): Promise<void> {
  // The last field selects the lease. Older nodes ignore it and return other holders too.
  const query = [...getRequest(name), 0, 0, [NO_ID, 0], id];
  const answer = await context.transport.request({ type: Type.Get, fields: () => query });
  const token = readLeaseToken(answer.fields, id);
  if (token) await releaseLease(context, [name, id, token]).catch(ignore);
}
