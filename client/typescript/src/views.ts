// What the cluster tells about locks, and how it is read from the messages.

import { createHash } from "node:crypto";
import { wireError } from "./errors.js";
import { decode } from "./msgpack.js";
import { Code, Fields } from "./wire.js";

export const MODES = ["exclusive", "shared", "slot"] as const;
const ENDINGS = ["unknown", "released", "closed", "expired", "broken", "handed on", "forgotten"] as const;
const VALIDITIES = ["valid", "stale", "free"] as const;

export type Mode = (typeof MODES)[number];
/** How a hold ended. After expired, broken and forgotten, its holder may have left work half done. */
export type Ending = (typeof ENDINGS)[number];

export interface Grant {
  token: number;
  floor: number;
  previous: { how: Ending; token: number };
  behind: number;
  slot: number | undefined;
}

/** Who holds a lock or waits for it, in that client's own words. */
export interface Requester {
  identity: string;
  host: string;
  pid: number;
}

export interface Waiter extends Requester {
  mode: Mode;
  since: Date;
  value: Buffer;
}

export interface Holder extends Waiter {
  token: number;
}

export interface LockSummary {
  name: string;
  /** 0 for a lock without slots. */
  slots: number;
  /** Includes holds that have expired and whose lock-delay still runs. */
  holderCount: number;
  waiterCount: number;
}

export interface LockInfo extends LockSummary {
  /** The first 1,000 at most. */
  holders: Holder[];
  /** The first 1,000 at most, in the order of the queue. */
  waiters: Waiter[];
}

export interface TokenCheck {
  /** valid: its holder lives. stale: others hold the lock. free: nobody does. */
  validity: (typeof VALIDITIES)[number];
  /** The newest token of the lock, or 0 if the lock is not in use. */
  newest: number;
  /** The lowest token held at the last grant. */
  floor: number;
}

export function readMode(number: number): Mode {
  return MODES[number - 1] ?? "exclusive";
}

export function readEnding(number: number): Ending {
  return ENDINGS[number] ?? "unknown";
}

/** Throws unless the outcome is a success. The message begins with the names of the locks. */
export function checkOutcome(outcome: Fields, ...names: string[]): Fields {
  const code = outcome.number(0);
  if (code === Code.OK || code === Code.Granted || code === Code.Reentered) return outcome;
  const cycle = outcome.structs(8).map((step) => `${readRequester(step.bytes(3)).identity} waits for ${step.string(2)}`);
  throw wireError(code, [names.join(", "), wireError(code).message, cycle.join(", ")].filter(Boolean).join(": "));
}

export function readGrant(outcome: Fields): Grant {
  const previous = outcome.struct(6);
  const slot = outcome.number(7);
  return {
    token: outcome.number(1),
    floor: outcome.number(2),
    behind: outcome.number(5),
    previous: { how: readEnding(previous.number(0)), token: previous.number(1) },
    slot: slot > 0 ? slot - 1 : undefined,
  };
}

/** Other clients may put anything into the metadata. What has another form reads as empty. */
function readMetadata(metadata: Buffer): { requester: Requester; trace?: Buffer } {
  try {
    const fields = new Fields(decode(metadata));
    return { requester: { identity: fields.string(0), host: fields.string(1), pid: fields.number(2) }, trace: fields.bytes(3) };
  } catch {
    return { requester: { identity: "", host: "", pid: 0 } };
  }
}

export function readRequester(metadata: Buffer): Requester {
  return readMetadata(metadata).requester;
}

export function readSummary(lock: Fields): LockSummary {
  return { name: lock.string(0), slots: lock.number(1), holderCount: lock.number(2), waiterCount: lock.number(3) };
}

/** The fields of a linearizable Get. The functions below read its LockReply. */
export function getRequest(name: string, most = 1000): [boolean, string, number] {
  return [false, name, most];
}

function livingHolders(reply: Fields): Fields[] {
  const holders = reply.struct(5).structs(7);
  return holders.filter((holder) => holder.number(9) === 0);
}

export function readLockInfo(reply: Fields): LockInfo | undefined {
  if (!reply.boolean(4)) return undefined;
  const epoch = Date.now() - reply.milliseconds(2);
  const lock = reply.struct(5);
  const read = (entry: Fields, value: Buffer, metadata: Buffer): Waiter => ({
    ...readRequester(metadata),
    mode: readMode(entry.number(3)),
    since: new Date(epoch + entry.milliseconds(4)),
    value,
  });
  return {
    ...readSummary(lock),
    holders: livingHolders(reply).map((holder) => ({ ...read(holder, holder.bytes(10), holder.bytes(11)), token: holder.number(0) })),
    waiters: lock.structs(8).map((waiter) => read(waiter, waiter.bytes(7), waiter.bytes(8))),
  };
}

export interface HolderTrace {
  token: number;
  trace: Buffer | undefined;
}

export function readHolderTraces(reply: Fields): HolderTrace[] {
  return livingHolders(reply).map((holder) => ({ token: holder.number(0), trace: readMetadata(holder.bytes(11)).trace }));
}

/** Finds the token of a lease. A node with access rules shows a fingerprint in place of its id. */
export function readLeaseToken(reply: Fields, id: Buffer): number | undefined {
  const fingerprint = Buffer.concat([Buffer.from("publ"), createHash("sha256").update(id).digest()], id.length);
  const found = livingHolders(reply).find((holder) => holder.bytes(7).equals(id) || holder.bytes(7).equals(fingerprint));
  return found?.number(0);
}

export function readTokenCheck(check: Fields): TokenCheck {
  return { validity: VALIDITIES[check.number(0) - 1] ?? "stale", newest: check.number(1), floor: check.number(2) };
}
