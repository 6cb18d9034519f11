// The options of each public method, and the mistakes that it reports. The hints cover the names
// that other lock libraries use and lockd's own names in the wrong place. Methods that were added
// in version 0.3.0 or later are strict.

import { NAMESPACE } from "./client-options.js";
import { parseDuration } from "./duration.js";
import type { LockOptions } from "./lock-options.js";
import {
  boolean,
  callback,
  duration,
  type Hint,
  isOptions,
  lenient,
  type Rule,
  type Signature,
  signal,
  text,
  truthy,
  typeName,
  unchecked,
} from "./options.js";
import { RESULT_RULES } from "./result.js";
import { invalid } from "./validate.js";

const ABORT: Hint = { keys: /^(abort|cancel)|^(controller|ctx)$/, advice: "use signal", option: "signal" };
export const SETTING: Hint = {
  keys: /^(endpoints?|hosts?|servers?|cluster|address|tls|ssl|credentials?|(ca|cert|key|credential)file)$/,
  advice: "connection settings belong in new Client",
};
const TIMEOUT: Hint = {
  keys: /^(timeout|deadline)/,
  advice: "use signal: AbortSignal.timeout(milliseconds)",
  option: "signal",
};
const HOLD_HINTS = [ABORT, TIMEOUT];
const CALL_HINTS = [...HOLD_HINTS, SETTING];
const DURATION_KEYS = /^(lock|lease|session|max)?(ttl|duration|expir|lifetime)|^(ex|px|lease|leasetime|for)$/;

const LEASE_TTL: Hint = { keys: DURATION_KEYS, advice: "use ttl", option: "ttl" };

const WAIT: Hint = {
  keys: /timeout|^deadline|^(max|no)?wait|^(max|acquire)?(retr(y|ies)|attempts|tries)|^(non)?block(ing)?$|^(try|nx|ifavailable|failfast)$/,
  advice: "use wait to limit the wait, or tryLock",
  option: "wait",
  unless: (_, value, key) => value === Infinity || value === /^block/i.test(key),
};

function isNumeric(value: unknown): boolean {
  return ["number", "string", "bigint"].includes(typeof value);
}

/** Reports whether the value is a duration that is longer than the limit. */
function exceeds(value: unknown, limit: number): boolean {
  return (typeof value === "string" ? parseDuration(value) : typeof value === "number" ? value : 0) > limit;
}

const ACQUIRE_HINTS: Hint[] = [
  ABORT,
  SETTING,
  NAMESPACE,
  WAIT,
  {
    keys: /^((slot|permit|unit|token)s?)?counts?$|^(n|num|numberof)(slots|permits)?$|^(weight|units|permits?|tokens|cost|amount|quantity)$/,
    advice: "use count",
    option: "count",
    unsafe: true,
    when: ({ slots }, count) => Boolean(slots) && isNumeric(count) && Number(count) > 1,
  },
  {
    keys: /^(lock)?(mode|type|kind)$|^(is)?(exclusive|write|writer)$/,
    advice: "omit shared and slots for an exclusive lock",
    unsafe: true,
    when: ({ shared, slots }, mode) =>
      Boolean(shared || slots) &&
      (mode === true || (typeof mode === "string" && /^(w|x|write|exclusive)$/i.test(mode))),
  },
  {
    keys: /^(lock)?(mode|type|kind)$/,
    advice: "use shared or slots",
    unless: ({ shared, slots }, mode) =>
      typeof mode === "string" && /^(r|s)$|read|shar|slot|sema/i.test(mode) === Boolean(shared || slots),
  },
  {
    keys: /^(is)?(exclusive|write|writer)$/,
    advice: "use shared",
    unless: ({ shared }, exclusive) => exclusive === !shared,
  },
  {
    keys: /^(is)?(read|reader|readonly|readlock|shared)$/,
    advice: "use shared",
    unless: ({ shared }, read) => read === Boolean(shared),
  },
  {
    keys: /^(limit|max|permits|capacity|concurrency|size|semaphore|max(leases|holders|count))$/,
    advice: "use slots",
    option: "slots",
  },
  {
    keys: /^(min(imum)?(hold|time|duration|ttl)|(lock|hold)?atleast|holdfor)/,
    advice: "use atLeast",
    option: "atLeast",
    unsafe: true,
  },
  { keys: /^(recursive|domainreentrant|under|names)$/, advice: "pass the enclosing lock as parent" },
  {
    keys: /^delay$/,
    advice: "use lockDelay",
    option: "lockDelay",
    unsafe: true,
    when: (_, delay) => exceeds(delay, 0),
  },
  { keys: /^grace$/, advice: "set it in new Client" },
  { keys: /^(identity|program)$/, advice: "set it in new Client" },
  {
    keys: /^on(lock)?(lost|loss|compromised|expired|break|breaking|broken)$/,
    advice: "listen to the signal of the lock",
    unsafe: true,
    unless: (_, listener) => typeof listener !== "function",
  },
  { keys: /^yield/, advice: "only campaign has yieldAfter" },
];

const LOCK_HINTS: Hint[] = [
  ...ACQUIRE_HINTS,
  { keys: /^(max(imum)?hold|(lock|hold)?atmost|timelimit)/, advice: "use atMost", option: "atMost" },
  { keys: DURATION_KEYS, advice: "a lock lasts until it is released; use client.lease, or ttl in new Client" },
];

const parent: Rule = (label, value) => {
  if (!value) return undefined;
  if (typeof value === "object" && "token" in value) return value;
  throw invalid(`${label} type`, typeName(value), "a lock or a lease");
};

/** A value that is true in a condition but may mean the opposite must not select shared mode. */
const shared: Rule = (label, value) => {
  const isAmbiguous =
    /Promise|Function/.test(typeName(value)) ||
    (typeof value === "string" && !/^\s*(r|ro|s|sh|shared?|read(er|[-_ ]?(only|lock))?|enabled?)\s*$/i.test(value));
  return (isAmbiguous ? boolean : truthy)(label, value);
};

const ACQUIRE_RULES: Record<Exclude<keyof LockOptions, "backgroundRelease">, Rule> = {
  signal,
  wait: unchecked,
  shared,
  slots: unchecked,
  count: unchecked,
  priority: unchecked,
  value: unchecked,
  lockDelay: unchecked,
  atLeast: unchecked,
  retryFailed: boolean,
  atMost: unchecked,
  expectEvery: unchecked,
  parent: lenient(parent),
  reentrant: truthy,
  onQueued: lenient(callback),
  prepare: lenient(callback),
};

const ACQUIRE: Pick<Signature, "unsafeTypos" | "unsafeArgument"> = {
  unsafeTypos: ["atLeast", "lockDelay"],
  // Further names would not be locked.
  unsafeArgument: (value) => typeof value === "string" || Array.isArray(value),
};

export const LOCK: Signature = {
  ...ACQUIRE,
  call: "lock",
  usage: 'lock(name, { wait: "5s" }), lock([a, b]) or withLock(name, work)',
  rules: { ...ACQUIRE_RULES, backgroundRelease: lenient(boolean) },
  hints: LOCK_HINTS,
};

export const TRY_LOCK: Signature = {
  ...LOCK,
  call: "tryLock",
  usage: 'tryLock(name, { wait: "5s" })',
  hints: [
    { ...WAIT, unless: (_, value, key) => value === 0 || value === !/^(block|wait|retr)/i.test(key) },
    ...LOCK_HINTS,
  ],
};
export const WITH_LOCK: Signature = { ...LOCK, call: "withLock", usage: 'withLock(name, work, { wait: "5s" })' };

export const CAMPAIGN: Signature = {
  ...ACQUIRE,
  call: "campaign",
  usage: "for await (const leadership of campaign(name, { value }))",
  rules: { ...ACQUIRE_RULES, yieldAfter: duration },
  hints: [{ keys: /^(yield|preempt)/, advice: "use yieldAfter" }, ...LOCK_HINTS],
};

export const LEAD: Signature = { ...CAMPAIGN, call: "lead", usage: "lead(name, work, { value })", strict: true };

/** It is not strict, because a signal handler receives the name and the number of the signal. */
export const SHUTDOWN: Signature = {
  call: "shutdown",
  usage: 'shutdown({ timeout: "25s" })',
  rules: { signal, timeout: (label, value) => (value === Infinity ? value : duration(label, value)) },
};

export const LEASE: Signature = {
  ...ACQUIRE,
  call: "lease",
  usage: 'lease(name, { ttl: "10m" })',
  rules: { ...ACQUIRE_RULES, ttl: unchecked },
  hints: [
    LEASE_TTL,
    {
      keys: /^(auto)?(keepalive|renew|extend|refresh)/,
      advice: "call renew, or use a lock",
      unsafe: true,
      unless: (_, enabled) => enabled !== true,
    },
    ...ACQUIRE_HINTS,
  ],
};

const RENEW: Signature = {
  call: "renew",
  usage: 'renew({ ttl: "10m" })',
  rules: { signal, ttl: unchecked },
  hints: [LEASE_TTL, ...HOLD_HINTS],
};

/** Returns the signature of `renew`. An ignored TTL is unsafe if it exceeds the default. */
export function renewSignature(defaultTTL: number): Signature {
  const isLonger = (ttl: unknown) => exceeds(ttl, defaultTTL);
  const hint = { ...LEASE_TTL, unsafe: true, unless: (_: unknown, ttl: unknown) => !isLonger(ttl) };
  return { ...RENEW, hints: [hint, ...HOLD_HINTS], unsafeArgument: isLonger };
}

/** Reports whether the value asks for a delay, even if it lacks a unit. */
function isDelay(value: unknown): boolean {
  return exceeds(value, 0) || (isNumeric(value) && Number(value) > 0);
}

const hasDelay = (value: unknown): boolean => isDelay(isOptions(value) ? value.after : value);

export const RELEASE: Signature = {
  call: "release",
  rules: { signal, ...RESULT_RULES },
  // atLeast and lockDelay are not listed, because they may be the options of the request.
  hints: [
    {
      keys: /^(release)?(after|delay)/,
      advice: "only a lease has after; acquire a lock with atLeast",
      unsafe: true,
      when: (_, delay) => isDelay(delay),
    },
  ],
  unsafeArgument: hasDelay,
};

export const RELEASE_LEASE: Signature = {
  call: "release",
  rules: { signal, after: unchecked, ...RESULT_RULES },
  hints: [
    {
      keys: /^((lock|release)?delay|releaseafter|atleast|keep)/,
      advice: "use after",
      option: "after",
      unsafe: true,
      when: (_, delay) => isDelay(delay),
    },
  ],
  unsafeArgument: hasDelay,
};

export const RENEW_LEASE: Signature = {
  ...RENEW,
  call: "renewLease",
  usage: 'renewLease(ref, { ttl: "10m" })',
  hints: [LEASE_TTL, ...CALL_HINTS],
};
export const TAKE_LEASE: Signature = { ...RENEW_LEASE, call: "takeLease", usage: 'takeLease(ref, { ttl: "10m" })' };

export const GET: Signature = {
  call: "get",
  rules: { signal, liveness: lenient(boolean) },
  hints: [{ keys: /^(with)?(prefix|recursive)$/, advice: "use list(prefix)" }, ...CALL_HINTS],
};

export const LEADER: Signature = { ...GET, call: "leader" };

export const LIST: Signature = {
  call: "list",
  usage: "list(prefix, { signal })",
  rules: { signal },
  hints: [
    { keys: /^(prefix|match|pattern|search|filter|holder|limit|after|cursor)$/, advice: "list only selects by prefix" },
    { keys: /^liveness$/, advice: "use get" },
    ...CALL_HINTS,
  ],
};

export const WATCH: Signature = {
  call: "watch",
  usage: "for await (const event of watch(name, { prefix: true }))",
  rules: { signal, prefix: truthy, current: truthy, after: unchecked, onStart: callback },
  hints: [
    { keys: /prefix|^(recursive|pattern|glob)$/, advice: "use prefix: true" },
    {
      keys: /^(start|from|since|resume|after|last)?(rev|revision|index)$|^(from|since|cursor)$/,
      advice: "use after",
      option: "after",
    },
    { keys: /^(initial|snapshot|existing)/, advice: "use current: true" },
    { keys: /^(on(event|change|data|put)|callback)$/, advice: "iterate with for await" },
    ...CALL_HINTS,
  ],
};

export const OBSERVE: Signature = {
  call: "observe",
  usage: "for await (const leader of observe(name))",
  rules: { signal },
  hints: [{ keys: /^(prefix|after|onchange|callback)$/, advice: "use watch" }, ...CALL_HINTS],
};

export const CHECK_TOKEN: Signature = { call: "checkToken", rules: { signal }, hints: CALL_HINTS };
export const SET_VALUE: Signature = { call: "setValue", rules: { signal }, hints: HOLD_HINTS };
export const VALID_TOKENS: Signature = { call: "validTokens", rules: { signal }, strict: true };
export const SET_LEASE_VALUE: Signature = { call: "setLeaseValue", rules: { signal }, strict: true };

export const BREAK_LOCK: Signature = {
  call: "breakLock",
  usage: "breakLock(name, token, { reason })",
  rules: { signal, by: text, reason: text, grace: duration, now: boolean },
  strict: true,
};

export const NOMINATE: Signature = { call: "nominate", rules: { signal }, strict: true };

export const HAND_OVER: Signature = {
  call: "handOver",
  usage: 'handOver(waiter, { timeout: "5s" })',
  rules: { signal, timeout: duration },
  strict: true,
};
