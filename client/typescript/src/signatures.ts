// The options of each public method. The hints cover the names that other lock libraries use, and
// lockd's own names in the wrong place.

import type { LeaseOptions, LockOptions } from "./lock-options.js";
import {
  boolean,
  callback,
  duration,
  type Hint,
  ofType,
  type Rule,
  type Signature,
  signal,
  text,
  unchecked,
} from "./options.js";
import { RESULT_RULES } from "./result.js";

const DURATION_KEYS = /^(lock|lease|session|max)?(ttl|duration|expir|lifetime)/;

const CALL_HINTS: Hint[] = [
  { keys: /^(abort|cancel|controller)/, advice: "use signal" },
  { keys: /^(timeout|deadline)/, advice: "use signal: AbortSignal.timeout(milliseconds)" },
  {
    keys: /^(endpoints?|hosts?|tls|credential|(ca|cert|key|credential)file|identity|program)$/,
    advice: "set it in new Client",
  },
];

const REQUEST_HINTS: Hint[] = [
  { keys: /^delay$/, advice: "use lockDelay" },
  { keys: /^on(lock)?(lost|loss|compromised|expired|break)/, advice: "listen to the signal of the lock" },
  ...CALL_HINTS,
];

const ACQUIRE_HINTS: Hint[] = [
  { keys: /^(any|pool)$/, advice: "use anyItem" },
  { keys: /^(cron|schedule|interval|period)/, advice: "use every" },
  { keys: /timeout|wait|block|retr(y|ies)|attempts/, advice: "use wait to limit the wait, or tryLock" },
  { keys: /^(mode|exclusive|read|readonly|write)$/, advice: "use shared for a reader, and omit it for a writer" },
  { keys: /^(limit|permits|capacity|concurrency|weight|slotcount)$/, advice: "use slots and count" },
  ...REQUEST_HINTS,
];

const LEASE_TTL: Hint = { keys: DURATION_KEYS, advice: "use ttl" };

/** The rules that locks, leases and elections share. */
const REQUEST_RULES = {
  signal,
  deadline: signal,
  value: unchecked,
  priority: unchecked,
  lockDelay: unchecked,
  onQueued: callback,
  prepare: callback,
};

/** The rules that locks and leases share. */
const ACQUIRE_RULES = {
  ...REQUEST_RULES,
  wait: unchecked,
  shared: boolean,
  slots: unchecked,
  count: unchecked,
  anyItem: boolean,
  every: unchecked,
  attempts: unchecked,
  expectEvery: unchecked,
  parent: ofType("a lock or a lease", (value) => "token" in Object(value)),
};

export const LOCK: Signature = {
  call: "lock",
  usage: 'lock(name, { wait: "5s" }), lock([a, b]) or withLock(name, work)',
  rules: {
    ...ACQUIRE_RULES,
    atLeast: unchecked,
    retryFailed: boolean,
    atMost: unchecked,
    reentrant: boolean,
    backgroundRelease: boolean,
  } satisfies Record<keyof LockOptions, Rule>,
  hints: [
    { keys: /^(min(imum)?hold|lockatleast)/, advice: "use atLeast" },
    { keys: /^(max(imum)?hold|lockatmost|timelimit)/, advice: "use atMost" },
    { keys: DURATION_KEYS, advice: "a lock lasts until it is released; use client.lease, or ttl in new Client" },
    ...ACQUIRE_HINTS,
  ],
};

export const TRY_LOCK: Signature = { ...LOCK, call: "tryLock", usage: 'tryLock(name, { wait: "5s" })' };
export const WITH_LOCK: Signature = { ...LOCK, call: "withLock", usage: 'withLock(name, work, { wait: "5s" })' };

export const CAMPAIGN: Signature = {
  call: "campaign",
  usage: "for await (const leadership of campaign(name, { value }))",
  rules: { ...REQUEST_RULES, atMost: unchecked, yieldAfter: duration },
  hints: REQUEST_HINTS,
};

export const LEAD: Signature = { ...CAMPAIGN, call: "lead", usage: "lead(name, work, { value })" };

export const RUN_SHARDS: Signature = {
  call: "runShards",
  usage: "runShards(pool, work, { value })",
  rules: { signal, value: unchecked, lockDelay: unchecked, atMost: unchecked },
  hints: [{ keys: /^(count|items|shards|settle)$/, advice: "set it in setPool" }, ...REQUEST_HINTS],
};

export const SET_POOL: Signature = {
  call: "setPool",
  usage: 'setPool(name, { count: 8 }) or setPool(name, { items: ["a", "b"] })',
  rules: { signal, count: unchecked, items: ofType("an array of strings", Array.isArray), settle: unchecked },
  hints: CALL_HINTS,
};

export const DELETE_POOL: Signature = { call: "deletePool", rules: { signal }, hints: CALL_HINTS };

export const SHUTDOWN: Signature = {
  call: "shutdown",
  usage: 'shutdown({ timeout: "25s" })',
  rules: { signal, timeout: (label, value) => (value === Infinity ? value : duration(label, value)) },
};

export const LEASE: Signature = {
  call: "lease",
  usage: 'lease(name, { ttl: "10m" })',
  rules: { ...ACQUIRE_RULES, ttl: unchecked } satisfies Record<keyof LeaseOptions, Rule>,
  hints: [
    LEASE_TTL,
    { keys: /^(atleast|atmost|retryfailed)$/, advice: "use ttl, or a lock" },
    { keys: /^(auto)?(keepalive|renew|extend|refresh)/, advice: "call renew, or use a lock" },
    ...ACQUIRE_HINTS,
  ],
};

export const RENEW: Signature = {
  call: "renew",
  usage: 'renew({ ttl: "10m" })',
  rules: { signal, ttl: unchecked },
  hints: [LEASE_TTL, ...CALL_HINTS],
};

export const RENEW_LEASE: Signature = { ...RENEW, call: "renewLease", usage: 'renewLease(ref, { ttl: "10m" })' };
export const TAKE_LEASE: Signature = { ...RENEW, call: "takeLease", usage: 'takeLease(ref, { ttl: "10m" })' };

export const RELEASE: Signature = {
  call: "release",
  rules: { signal, ...RESULT_RULES },
  hints: [{ keys: /after|delay/, advice: "only a lease has after; acquire a lock with atLeast" }, ...CALL_HINTS],
};

export const RELEASE_LEASE: Signature = {
  call: "release",
  rules: { signal, after: unchecked, ...RESULT_RULES },
  hints: [{ keys: /after|delay|^atleast/, advice: "use after" }, ...CALL_HINTS],
};

export const GET: Signature = {
  call: "get",
  rules: { signal, liveness: boolean },
  hints: [{ keys: /^(prefix|recursive)$/, advice: "use list(prefix)" }, ...CALL_HINTS],
};

export const LEADER: Signature = { ...GET, call: "leader" };

export const LIST: Signature = {
  call: "list",
  usage: "list(prefix, { signal })",
  rules: { signal },
  hints: [{ keys: /^(prefix|match|pattern|filter)$/, advice: "pass a prefix as the first argument" }, ...CALL_HINTS],
};

export const WATCH: Signature = {
  call: "watch",
  usage: "for await (const event of watch(name, { prefix: true }))",
  rules: { signal, prefix: boolean, current: boolean, after: unchecked, onStart: callback },
  hints: [
    { keys: /revision$|^(from|since)$/, advice: "use after" },
    { keys: /^(on(event|change)|callback)$/, advice: "iterate with for await" },
    ...CALL_HINTS,
  ],
};

export const OBSERVE: Signature = {
  call: "observe",
  usage: "for await (const leader of observe(name))",
  rules: { signal },
  hints: CALL_HINTS,
};

export const CHECK_TOKEN: Signature = { call: "checkToken", rules: { signal }, hints: CALL_HINTS };
export const VALID_TOKENS: Signature = { call: "validTokens", rules: { signal }, hints: CALL_HINTS };
export const SET_VALUE: Signature = { call: "setValue", rules: { signal }, hints: CALL_HINTS };
export const SET_LEASE_VALUE: Signature = { call: "setLeaseValue", rules: { signal }, hints: CALL_HINTS };
export const NOMINATE: Signature = { call: "nominate", rules: { signal }, hints: CALL_HINTS };

export const BREAK_LOCK: Signature = {
  call: "breakLock",
  usage: "breakLock(name, token, { reason })",
  rules: { signal, by: text, reason: text, grace: duration, now: boolean },
};

export const HAND_OVER: Signature = {
  call: "handOver",
  usage: 'handOver(waiter, { timeout: "5s" })',
  rules: { signal, timeout: duration },
};
