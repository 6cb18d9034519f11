// Result types for queries, and functions that decode them from messages.

import { createHash } from "node:crypto";
import { describeWireCode, LockBrokenError, wireError } from "./errors.js";
import { decode, type Value } from "./msgpack.js";
import { wallClock } from "./real-time.js";
import { OUTCOMES, type Result } from "./result.js";
import { invalid } from "./validate.js";
import { Code, Fields, NO_ID } from "./wire.js";

export const MODES = ["exclusive", "shared", "slot"] as const;
const END_REASONS = ["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"] as const;
const LOSS_REASONS: readonly EndReason[] = ["expired", "broken", "forgotten"];
const VALIDITIES = ["valid", "stale", "free"] as const;
const LIVENESS_STATES = ["unknown", "connected", "unresponsive", "disconnected", "lease"] as const;
/** The size of a trace context: a trace ID, a span ID and one byte of flags. */
export const TRACE_SIZE = 25;
const TRACE_ID_SIZE = 16;

export type Mode = (typeof MODES)[number];
/**
 * The reason a hold ended. After `expired`, `broken` or `forgotten`, the holder's work may be
 * incomplete.
 */
export type EndReason = (typeof END_REASONS)[number];

export interface Grant {
  token: number;
  floor: number;
  /** The end reason (`how`) and fencing token of the lock's previous hold. */
  previous: { how: EndReason; token: number };
  previousResult?: Result | undefined;
  /** The number of waiters that remained in the queue at the time of the grant. */
  behind: number;
  slot: number | undefined;
  item?: string;
  poolCount?: number;
}

/**
 * Describes the client that holds or waits for a lock. The cluster verifies only `account`. An
 * optional property is absent if it is unknown.
 */
export interface ClientInfo {
  identity: string;
  host: string;
  pid: number;
  /** The name of the client's program. */
  program?: string;
  /** The client's authenticated identity. It is absent if the cluster has no access rules. */
  account?: string;
  /** The hexadecimal ID of the trace in which the client made the request. */
  traceId?: string;
}

/**
 * The most recent contact between the cluster's leader and a client. It is advisory: a holder in
 * any state keeps its locks until they expire. Durations are in milliseconds.
 */
export interface Liveness {
  /**
   * `connected` if keepalives arrive on time, `unresponsive` if they are overdue, `disconnected` if
   * the connection was closed, or `lease` for a hold without a session. It is `unknown` if the
   * leader has no information.
   */
  state: (typeof LIVENESS_STATES)[number];
  /** The time since the last keepalive, or since a lease was granted or renewed. */
  keepAliveAge: number;
  /** The time since the connection was closed, or 0 if it is not closed. */
  disconnectedFor: number;
  /** The time until the session or lease expires if it is not renewed, or 0 if unknown. */
  expiresIn: number;
}

/** An operator's request to end a hold, whose grace period has not elapsed. */
export interface PendingBreak {
  /** The operator's self-reported name. */
  by: string;
  /** The operator's authenticated identity. It is absent if the cluster has no access rules. */
  account?: string;
  reason: string;
  /** The time by which the cluster ends the hold. */
  until: Date;
}

export interface Waiter extends ClientInfo {
  mode: Mode;
  /** The time at which the request was queued or, for a holder, granted. */
  since: Date;
  value: Buffer;
  /** Set by `get` and `leader` if the `liveness` option is true. */
  liveness?: Liveness;
  /** The queue priority of a waiter that `get` returns. It is absent if it is 0. */
  priority?: number;
  /** Identifies a waiter that `get` returns, for a handover. It is not enumerable. */
  readonly id?: string;
}

export interface Holder extends Waiter {
  token: number;
  /** Set by `get` and `leader` while an operator is breaking the hold. */
  breaking?: PendingBreak;
  /**
   * Set by `get` if the hold has ended, and only its minimum hold time or a delayed release keeps
   * the lock unavailable. It is the reason the hold ended.
   */
  retained?: EndReason;
  /** The result of the work under a retained hold. It is absent if it is unknown. */
  result?: Result;
  /** Set by `get` for a member of a pool. It is the number of its shards that are not moving. */
  shards?: number;
}

export interface LockSummary {
  name: string;
  /** The number of slots, or 0 if the lock is not a semaphore. */
  slots: number;
  /** The number of holders, including expired holds whose lock-delay has not elapsed. */
  holderCount: number;
  waiterCount: number;
}

export interface LockInfo extends LockSummary {
  /** Up to 1,000 holders. */
  holders: Holder[];
  /** Up to 1,000 waiters, in queue order. */
  waiters: Waiter[];
}

export interface TokenCheck {
  /**
   * `valid` if the token belongs to a current holder, `stale` if the lock has other holders, or
   * `free` if it has none.
   */
  validity: (typeof VALIDITIES)[number];
  /** The token of the lock's latest grant, or 0 if the lock is not in use. */
  newest: number;
  /** The lowest token that a resource should still accept. */
  floor: number;
}

export function readMode(number: number): Mode {
  return MODES[number - 1] ?? "exclusive";
}

export function readEndReason(number: number): EndReason {
  return END_REASONS[number] ?? "unknown";
}

/** Throws if the outcome is an error. The error message starts with the lock names. */
export function checkOutcome(outcome: Fields, ...names: string[]): Fields {
  const code = outcome.number(0);
  if (code === Code.OK || code === Code.Granted || code === Code.Reentered) return outcome;
  const cycle = outcome
    .structs(8)
    .map((step) => `${readClientInfo(step.bytes(3)).identity} waits for ${step.string(2)}`);
  const holder = outcome.string(9);
  const detail = holder ? `held by ${quote(holder)}` : cycle.join(", ");
  const [, problem] = describeWireCode(code);
  throw wireError(code, [names.join(", "), problem, detail].filter(Boolean).join(": "), holder);
}

/** Quotes text from another client. JSON alone leaves some control characters unescaped. */
function quote(text: string): string {
  return JSON.stringify(text).replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    return `\\u{${character.codePointAt(0)?.toString(16)}}`;
  });
}

/** Returns the error for a Revoked message. */
export function readBreak(revoked: Fields): LockBrokenError {
  return new LockBrokenError(revoked.string(1), revoked.string(8), revoked.string(9), revoked.string(10));
}

/** Decodes a result. A hold that was lost before its holder reported one counts as interrupted. */
function readResult(result: Fields, how: EndReason): Result | undefined {
  const outcome = OUTCOMES[result.number(0) - 1];
  if (!outcome) return LOSS_REASONS.includes(how) ? { outcome: "interrupted" } : undefined;
  const decoded: Result = { outcome };
  if (result.boolean(1)) decoded.exitCode = result.number(2);
  if (result.string(3)) decoded.message = result.string(3);
  return decoded;
}

/** Decodes the previous hold from an outcome or a lock, which have it at the same positions. */
function readPrevious(fields: Fields): Pick<Grant, "previous" | "previousResult"> {
  const end = fields.struct(6);
  const how = readEndReason(end.number(0));
  return { previous: { how, token: end.number(1) }, previousResult: readResult(fields.struct(10), how) };
}

export function readGrant(outcome: Fields): Grant {
  const slot = outcome.number(7);
  const { previous, previousResult } = readPrevious(outcome);
  return {
    token: outcome.number(1),
    floor: outcome.number(2),
    behind: outcome.number(5),
    previous,
    previousResult,
    slot: slot > 0 ? slot - 1 : undefined,
    item: outcome.string(12),
    poolCount: outcome.number(13),
  };
}

/**
 * Decodes client metadata. Other clients may store arbitrary bytes, so malformed metadata yields
 * empty values.
 */
function readMetadata(metadata: Buffer): { client: ClientInfo; trace?: Buffer | undefined } {
  try {
    const fields = new Fields(decode(metadata));
    const trace = readTrace(fields.bytes(3));
    const origin = omitEmpty({ program: fields.string(4), traceId: trace?.toString("hex", 0, TRACE_ID_SIZE) });
    return { client: { identity: fields.string(0), host: fields.string(1), pid: fields.number(2), ...origin }, trace };
  } catch {
    return { client: { identity: "", host: "", pid: 0 } };
  }
}

function readTrace(context: Buffer): Buffer | undefined {
  return context.length === TRACE_SIZE && context.subarray(0, TRACE_ID_SIZE).some(Boolean) ? context : undefined;
}

export function readClientInfo(metadata: Buffer, account = ""): ClientInfo {
  return { ...readMetadata(metadata).client, ...omitEmpty({ account }) };
}

/** Returns the properties whose values are non-empty strings. */
export function omitEmpty<K extends string>(properties: Record<K, string | undefined>): Partial<Record<K, string>> {
  const present: Partial<Record<K, string>> = {};
  for (const key in properties) if (properties[key]) present[key] = properties[key];
  return present;
}

function readLiveness(liveness: Fields): Liveness {
  return {
    state: LIVENESS_STATES[liveness.number(0)] ?? "unknown",
    keepAliveAge: liveness.milliseconds(1),
    disconnectedFor: liveness.milliseconds(2),
    expiresIn: liveness.milliseconds(3),
  };
}

function readPendingBreak(holder: Fields, epoch: number): PendingBreak {
  return {
    by: holder.string(13),
    ...omitEmpty({ account: holder.string(17) }),
    reason: holder.string(14),
    until: new Date(epoch + holder.milliseconds(15)),
  };
}

function readRetained(holder: Fields): Pick<Holder, "retained" | "result"> {
  const retained = readEndReason(holder.number(19));
  const result = readResult(holder.struct(22), retained);
  return { retained, ...(result && { result }) };
}

export function readSummary(lock: Fields): LockSummary {
  return { name: lock.string(0), slots: lock.number(1), holderCount: lock.number(2), waiterCount: lock.number(3) };
}

/** Returns the fields of a linearizable Get. The functions below decode its LockReply. */
export function getRequest(name: string, limit = 1000): [boolean, string, number] {
  return [false, name, limit];
}

export function getRequestWithLiveness(name: string, limit?: number): Value[] {
  return [...getRequest(name, limit), 0, 0, [NO_ID, 0], NO_ID, true];
}

function activeHolders(reply: Fields): Fields[] {
  const holders = reply.struct(5).structs(7);
  return holders.filter((holder) => holder.number(9) === 0);
}

export function readLockInfo(reply: Fields, withLiveness: boolean): LockInfo | undefined {
  if (!reply.boolean(4)) return undefined;
  const epoch = wallClock() - reply.milliseconds(2);
  const lock = reply.struct(5);
  const isPool = lock.struct(11).string(0) !== "";
  const read = (entry: Fields, value: Buffer, client: ClientInfo, liveness: Fields): Waiter => ({
    ...client,
    mode: readMode(entry.number(3)),
    since: new Date(epoch + entry.milliseconds(4)),
    value,
    ...(withLiveness && { liveness: readLiveness(liveness) }),
  });
  return {
    ...readSummary(lock),
    holders: activeHolders(reply).map((holder) => ({
      ...read(holder, holder.bytes(10), readClientInfo(holder.bytes(11), holder.string(16)), holder.struct(18)),
      token: holder.number(0),
      ...(holder.number(15) !== 0 && { breaking: readPendingBreak(holder, epoch) }),
      ...(holder.number(19) !== 0 && readRetained(holder)),
      ...(isPool && { shards: holder.number(24) }),
    })),
    waiters: lock.structs(8).map((fields) => {
      const waiter = read(
        fields,
        fields.bytes(7),
        readClientInfo(fields.bytes(8), fields.string(11)),
        fields.struct(12),
      );
      if (fields.number(9) > 0) waiter.priority = fields.number(9);
      return Object.defineProperty(waiter, "id", { value: `${fields.struct(0).number(1)}.${fields.number(1)}` });
    }),
  };
}

/** Returns the session index and sequence number of a waiter. Zeros select the first waiter. */
export function parseWaiterId(waiter: Waiter | undefined): [session: number, seq: number] {
  if (waiter === undefined) return [0, 0];
  const [, session, seq] = /^([1-9]\d*)\.(\d+)$/.exec(waiter?.id ?? "") ?? [];
  if (!session) throw invalid("waiter", waiter, "one of the waiters that get returns, or undefined for the first");
  return [Number(session), Number(seq)];
}

/** A hold for which a request waited. */
export interface Blocker {
  token: number;
  trace: Buffer | undefined;
  /** The part of the wait during which the hold existed, in milliseconds. */
  blocked?: number;
}

/** Returns the blockers in the outcome of a wait. */
export function readBlockers(outcome: Fields): Blocker[] {
  return outcome.structs(11).map((blocker) => ({
    token: blocker.number(0),
    trace: readTrace(blocker.bytes(1)),
    blocked: blocker.milliseconds(2),
  }));
}

export function readHolderTraces(reply: Fields): Blocker[] {
  return activeHolders(reply).map((holder) => ({
    token: holder.number(0),
    trace: readMetadata(holder.bytes(11)).trace,
  }));
}

/** Returns the one-way hash that a node with access rules sends instead of a lease ID. */
export function fingerprint(id: Buffer): Buffer {
  return Buffer.concat([Buffer.from("publ"), createHash("sha256").update(id).digest()], id.length);
}

/** Returns the properties that the grant of a hold had, as far as a Get still shows them. */
export function readLease(reply: Fields, token: number): (Grant & { names: string[] }) | undefined {
  const holder = activeHolders(reply).find((each) => each.number(0) === token);
  if (!holder) return undefined;
  const lock = reply.struct(5);
  const exclusive = readMode(holder.number(3)) === "exclusive";
  const slot = holder.struct(12).number(0);
  return {
    names: holder.strings(6),
    token,
    floor: exclusive ? token : lock.number(4),
    behind: lock.number(3),
    // Unless the hold is exclusive, other holds may have ended since its grant.
    ...readPrevious(exclusive ? lock : new Fields([])),
    slot: slot > 0 ? slot - 1 : undefined,
  };
}

/** Returns the tokens of the leases that have the ID that `idOf` returns for their token. */
export function readLeaseTokens(reply: Fields, idOf: (token: number) => Buffer): number[] {
  const matches = activeHolders(reply).filter((holder) => {
    const id = idOf(holder.number(0));
    return holder.bytes(7).equals(id) || holder.bytes(7).equals(fingerprint(id));
  });
  return matches.map((holder) => holder.number(0));
}

export function readTokenCheck(check: Fields): TokenCheck {
  return { validity: VALIDITIES[check.number(0) - 1] ?? "stale", newest: check.number(1), floor: check.number(2) };
}
