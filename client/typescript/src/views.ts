// Result types for queries, and functions that decode them from messages.

import { createHash } from "node:crypto";
import { wireError } from "./errors.js";
import { decode } from "./msgpack.js";
import { Code, Fields } from "./wire.js";

export const MODES = ["exclusive", "shared", "slot"] as const;
const END_REASONS = ["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"] as const;
const VALIDITIES = ["valid", "stale", "free"] as const;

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
  /** The number of waiters that remained in the queue at the time of the grant. */
  behind: number;
  slot: number | undefined;
}

/** Describes the client that holds or waits for a lock, as reported by that client. */
export interface ClientInfo {
  identity: string;
  host: string;
  pid: number;
}

export interface Waiter extends ClientInfo {
  mode: Mode;
  /** The time at which the request was queued or, for a holder, granted. */
  since: Date;
  value: Buffer;
}

export interface Holder extends Waiter {
  token: number;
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
  throw wireError(code, [names.join(", "), wireError(code).message, cycle.join(", ")].filter(Boolean).join(": "));
}

export function readGrant(outcome: Fields): Grant {
  const previous = outcome.struct(6);
  const slot = outcome.number(7);
  return {
    token: outcome.number(1),
    floor: outcome.number(2),
    behind: outcome.number(5),
    previous: { how: readEndReason(previous.number(0)), token: previous.number(1) },
    slot: slot > 0 ? slot - 1 : undefined,
  };
}

/**
 * Decodes client metadata. Other clients may store arbitrary bytes, so malformed metadata yields
 * empty values.
 */
function readMetadata(metadata: Buffer): { client: ClientInfo; trace?: Buffer } {
  try {
    const fields = new Fields(decode(metadata));
    return {
      client: { identity: fields.string(0), host: fields.string(1), pid: fields.number(2) },
      trace: fields.bytes(3),
    };
  } catch {
    return { client: { identity: "", host: "", pid: 0 } };
  }
}

export function readClientInfo(metadata: Buffer): ClientInfo {
  return readMetadata(metadata).client;
}

export function readSummary(lock: Fields): LockSummary {
  return { name: lock.string(0), slots: lock.number(1), holderCount: lock.number(2), waiterCount: lock.number(3) };
}

/** Returns the fields of a linearizable Get. The functions below decode its LockReply. */
export function getRequest(name: string, limit = 1000): [boolean, string, number] {
  return [false, name, limit];
}

function activeHolders(reply: Fields): Fields[] {
  const holders = reply.struct(5).structs(7);
  return holders.filter((holder) => holder.number(9) === 0);
}

export function readLockInfo(reply: Fields): LockInfo | undefined {
  if (!reply.boolean(4)) return undefined;
  const epoch = Date.now() - reply.milliseconds(2);
  const lock = reply.struct(5);
  const read = (entry: Fields, value: Buffer, metadata: Buffer): Waiter => ({
    ...readClientInfo(metadata),
    mode: readMode(entry.number(3)),
    since: new Date(epoch + entry.milliseconds(4)),
    value,
  });
  return {
    ...readSummary(lock),
    holders: activeHolders(reply).map((holder) => ({
      ...read(holder, holder.bytes(10), holder.bytes(11)),
      token: holder.number(0),
    })),
    waiters: lock.structs(8).map((waiter) => read(waiter, waiter.bytes(7), waiter.bytes(8))),
  };
}

export interface HolderTrace {
  token: number;
  trace: Buffer | undefined;
}

export function readHolderTraces(reply: Fields): HolderTrace[] {
  return activeHolders(reply).map((holder) => ({
    token: holder.number(0),
    trace: readMetadata(holder.bytes(11)).trace,
  }));
}

/** Returns the token of a lease. A node with access rules sends a fingerprint instead of the ID. */
export function readLeaseToken(reply: Fields, id: Buffer): number | undefined {
  const fingerprint = Buffer.concat([Buffer.from("publ"), createHash("sha256").update(id).digest()], id.length);
  const found = activeHolders(reply).find(
    (holder) => holder.bytes(7).equals(id) || holder.bytes(7).equals(fingerprint),
  );
  return found?.number(0);
}

export function readTokenCheck(check: Fields): TokenCheck {
  return { validity: VALIDITIES[check.number(0) - 1] ?? "stale", newest: check.number(1), floor: check.number(2) };
}
