// Driver for the shared client scenarios. The driver protocol is documented in
// internal/test/clients/doc.go.

import assert from "node:assert/strict";
import dns from "node:dns";
import { addAbortListener, once } from "node:events";
import { createInterface } from "node:readline";
import {
  Client,
  type Hold,
  type Holder,
  type Lease,
  type Lock,
  LockBrokenError,
  LockdError,
  LockLostError,
  type LockOptions,
  MissedError,
  type Outcome,
  type Preference,
  SkippedError,
  TimeLimitError,
  type Waiter,
} from "lockd";

interface Request {
  id: number;
  op: string;
  of: number;
  endpoints: string[];
  name: string;
  names?: string[];
  ref: string;
  token: number;
  ttl_ms: number;
  value: string;
  after?: string;
  after_ms?: number;
  any?: boolean;
  at_least_ms?: number;
  at_most_ms?: number;
  attempts?: number;
  background?: boolean;
  block?: string;
  by?: string;
  ca_file?: string;
  cert_file?: string;
  count?: number;
  credential?: string;
  credential_file?: string;
  current?: boolean;
  deadline_ms: number;
  delay_ms?: number;
  detached?: boolean;
  every?: string;
  exit_code?: number;
  expect_every_ms?: number;
  fail?: boolean;
  grace_ms?: number;
  identity?: string;
  insecure?: boolean;
  interrupt?: boolean;
  key_file?: string;
  liveness?: boolean;
  message?: string;
  nested?: boolean;
  now?: boolean;
  outcome?: Outcome;
  parent?: number;
  prefer?: Preference;
  prefix?: boolean;
  prepare?: boolean;
  priority?: number;
  program?: string;
  reason?: string;
  reentrant?: boolean;
  retry_failed?: boolean;
  settle_ms?: number;
  shared?: boolean;
  slots?: number;
  timeout_ms?: number;
  wait_ms?: number;
  waiter?: number;
  yield_after_ms?: number;
}

const WORK_FAILED = new Error("the work failed");

let client: Client;
const calls = new Map<number, AbortController>();
const locks = new Map<number, Lock>();
const leases = new Map<number, Lease>();
/** Callbacks that end the functions of "with", "elect", "lead" and "lock" requests. */
const finishers = new Map<number, (error?: Error) => void>();
/** Callbacks that end the functions of "shards" requests, by token. */
const shardFinishers = new Map<number, (error?: Error) => void>();
const refs = new Map<number, string>();

/** The connect request, which selects the hooks that block after the "block" request. */
let connection: Request;
let armed = false;

function write(line: object): void {
  console.log(JSON.stringify(line));
}

/** Returns a promise that never settles if the named hook is to block. */
async function enter(kind: string, name = kind): Promise<void> {
  if (!armed || connection.block !== kind) return;
  write({ id: connection.id, event: "blocked", name });
  await new Promise(() => {});
}

const installers: Record<string, () => unknown> = {
  logger: () => process.on("warning", () => enter("logger")),
  async exporter() {
    const { trace } = await import("@opentelemetry/api");
    const { BasicTracerProvider, SimpleSpanProcessor } = await import("@opentelemetry/sdk-trace-base");
    const processor = new SimpleSpanProcessor({
      export: (_, done) => enter("exporter").then(() => done({ code: 0 })),
      shutdown: async () => {},
    });
    trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [processor] }));
  },
  resolver() {
    const original = dns.lookup;
    const lookup = (_: string, ...rest: unknown[]) =>
      enter("resolver").then(() => Reflect.apply(original, dns, ["127.0.0.1", ...rest]));
    Object.assign(dns, { lookup });
  },
};

function find<T>(map: Map<number, T>, id: number): T {
  return map.get(id) ?? assert.fail(`request ${id} did not create a hold`);
}

function findHold(id: number): Hold | undefined {
  return locks.get(id) ?? leases.get(id);
}

function options(r: Request, cancel: AbortSignal): LockOptions {
  const signal = r.timeout_ms ? AbortSignal.timeout(r.timeout_ms) : cancel;
  const { shared, slots, count, priority, value, reentrant } = r;
  const parent = r.parent ? find(locks, r.parent) : undefined;
  const prepare = r.prepare ? () => runUntilFinished(r.id, { event: "nominated" }) : undefined;
  const [wait, atLeast, lockDelay] = [r.wait_ms, r.at_least_ms, r.delay_ms];
  const onQueued = connection.block === "callbacks" ? () => enter("callbacks", "onQueued") : undefined;
  return {
    shared,
    slots,
    count,
    anyItem: r.any,
    priority,
    value,
    reentrant,
    parent,
    prepare,
    onQueued,
    wait,
    atLeast,
    atMost: r.at_most_ms,
    every: r.every,
    attempts: r.attempts,
    retryFailed: r.retry_failed,
    expectEvery: r.expect_every_ms,
    lockDelay,
    signal,
  };
}

/** Writes an event and then waits for the "finish" request. */
function runUntilFinished(id: number, event: object, register = finishers, key = id): Promise<void> {
  write({ id, ...event });
  return new Promise((resolve, reject) => register.set(key, (error) => (error ? reject(error) : resolve())));
}

/** Writes an event, waits for the signal of the lock and throws its reason. */
async function runUntilAborted(id: number, { token, signal }: Lock): Promise<void> {
  write({ id, event: "entered", token, deadline: true });
  if (!signal.aborted) await once(signal, "abort");
  throw signal.reason;
}

async function findWaiter({ name, waiter }: Request): Promise<Waiter | undefined> {
  if (!waiter) return undefined;
  return (await client.get(name))?.waiters[waiter] ?? assert.fail(`${name} has no waiter ${waiter}`);
}

function errorName(error: LockdError): string {
  if (error instanceof SkippedError) return "skipped";
  if (error instanceof MissedError) return "missed";
  return error instanceof TimeLimitError ? "time-limit" : error.code;
}

function abortName({ op }: Request, { name }: DOMException): string {
  return op === "work" && name === "TimeoutError" ? "deadline" : "cancelled";
}

function reportLoss(id: number, { signal }: Hold): void {
  signal.addEventListener("abort", () => enter("callbacks", "abort"));
  signal.addEventListener("abort", () => {
    const { reason } = signal;
    if (reason instanceof LockLostError)
      write({ id, event: "lost", error: errorName(reason), ...describeBreak(reason) });
  });
}

function trackLock(id: number, lock: Lock): object {
  locks.set(id, lock);
  reportLoss(id, lock);
  return { token: lock.token, floor: lock.floor, slot: lock.slot, ...describeItem(lock), ...describePrevious(lock) };
}

function trackLease(id: number, lease: Lease): object {
  leases.set(id, lease);
  refs.set(id, lease.ref);
  reportLoss(id, lease);
  return { token: lease.token, floor: lease.floor, ref: lease.ref, ...describeItem(lease), ...describePrevious(lease) };
}

function describeItem({ item, poolCount }: Hold): object {
  return { item, pool_count: poolCount };
}

function describePrevious({ previous, previousResult }: Hold): object {
  const { outcome = "unknown", exitCode } = previousResult ?? {};
  return { previous: previous.how, previous_outcome: outcome, previous_exit_code: exitCode };
}

function describe(leader: Holder | undefined): object {
  return { token: leader?.token, value: leader?.value.toString(), identity: leader?.identity };
}

function describeBreak(error: unknown): object {
  return error instanceof LockBrokenError ? { by: error.by, by_account: error.account, reason: error.reason } : {};
}

function describeHolder({ token, identity, program, account, traceId, breaking, liveness }: Holder): object {
  return {
    token,
    identity,
    program,
    account,
    trace_id: traceId,
    by: breaking?.by,
    by_account: breaking?.account,
    reason: breaking?.reason,
    state: liveness?.state,
    keepalive_age_ms: liveness?.keepAliveAge,
    disconnected_ms: liveness?.disconnectedFor,
    expires_in_ms: liveness?.expiresIn,
  };
}

const operations: Record<string, (request: Request, signal: AbortSignal) => unknown> = {
  async connect(request) {
    connection = request;
    await installers[request.block ?? ""]?.();
    const { endpoints, ttl_ms, identity, program, credential, ca_file, cert_file, key_file, credential_file } = request;
    const files = { caFile: ca_file, certFile: cert_file, keyFile: key_file, credentialFile: credential_file };
    client = new Client({
      ...files,
      endpoints,
      prefer: request.prefer,
      ttl: ttl_ms,
      timeout: request.timeout_ms,
      identity,
      program,
      credential,
      insecure: request.insecure,
      onSession(state) {
        console.error("session", state);
        return enter("callbacks", "onSession");
      },
    });
  },
  block({ id }) {
    armed = true;
    const names = connection.block === "callbacks" ? ["onSession", "onQueued", "onStart", "abort"] : [connection.block];
    for (const name of names) write({ id, event: "item", name });
  },
  close: () => client.close(),
  shutdown: async (r) => ({ drained: await client.shutdown({ timeout: r.wait_ms }) }),
  exit: () => process.exit(0),
  lock: async (r, signal) =>
    trackLock(r.id, await client.lock(r.names ?? r.name, { ...options(r, signal), backgroundRelease: r.background })),
  with(r, signal) {
    const work = async (lock: Lock) => {
      locks.set(r.id, lock);
      const finished = runUntilFinished(r.id, { event: "entered", token: lock.token });
      if (r.detached) void client.withLock(r.name, ({ token }) => write({ id: r.id, event: "detached", token }));
      const parent = process.versions.bun ? lock : undefined; // Bun requires it; see LockOptions.parent
      await (r.nested ? client.withLock(r.name, () => {}, { ...options(r, signal), parent }) : finished);
    };
    return client.withLock(r.name, work, { ...options(r, signal), backgroundRelease: r.background });
  },
  work({ id, names = [], deadline_ms }) {
    const nest = ([name = "", ...rest]: string[], deadline?: AbortSignal): Promise<void> =>
      client.withLock(name, (lock) => (rest.length > 0 ? nest(rest) : runUntilAborted(id, lock)), { deadline });
    return nest(names, AbortSignal.timeout(deadline_ms));
  },
  async burst({ name, count = 0, slots, shared }) {
    const start = process.cpuUsage();
    const failures: { kind?: string }[] = [];
    const call = () => client.withLock(name, () => {}, { slots, shared }).catch((error) => failures.push(error));
    await Promise.all(Array.from({ length: count }, call));
    const { user, system } = process.cpuUsage(start);
    return {
      granted: count - failures.length,
      failed: failures.length,
      kind: failures[0]?.kind,
      cpu_us: user + system,
    };
  },
  elect({ id, name, value, slots, shared, priority, at_most_ms: atMost, yield_after_ms: yieldAfter }, signal) {
    const work = async (lock: Lock) => {
      locks.set(id, lock);
      const report = () => write({ id, event: "stopping" });
      lock.signal.addEventListener("abort", report);
      try {
        await runUntilFinished(id, { event: "entered", token: lock.token });
      } finally {
        lock.signal.removeEventListener("abort", report);
      }
    };
    const options = { value, slots, shared, priority, atMost, yieldAfter, signal };
    return client.lead(name, work, options);
  },
  set_pool: ({ name, count, names: items, settle_ms: settle }) => client.setPool(name, { count, items, settle }),
  delete_pool: ({ name }) => client.deletePool(name),
  shards({ id, name, value }, signal) {
    const work = async (shard: Lock) => {
      const fields = { token: shard.token, ...describeItem(shard) };
      using _ = addAbortListener(shard.signal, () => write({ id, event: "stopping", ...fields }));
      await runUntilFinished(id, { event: "entered", ...fields }, shardFinishers, shard.token);
    };
    return client.runShards(name, work, { value, signal });
  },
  finish({ of, token, fail, interrupt }) {
    const failure = fail ? WORK_FAILED : undefined;
    const finish = token ? find(shardFinishers, token) : find(finishers, of);
    finish(interrupt ? AbortSignal.abort().reason : failure);
  },
  async campaign({ id, name, value, priority, at_most_ms: atMost }, signal) {
    const leadership = await client.campaign(name, { value, priority, atMost, signal }).next();
    return trackLock(id, leadership.value ?? assert.fail("the campaign has ended"));
  },
  async lead({ id, name, priority, yield_after_ms: yieldAfter }, signal) {
    for await (const leadership of client.campaign(name, { priority, yieldAfter, signal })) {
      leadership.signal.addEventListener("abort", () => {
        if (leadership.signal.reason.name === "YieldedError") write({ id, event: "yielding" });
      });
      return await runUntilFinished(id, { event: "entered", token: leadership.token });
    }
  },
  progress: (r) => find(locks, r.of).progress(),
  nominate: async (r) => find(locks, r.of).nominate(await findWaiter(r)),
  hand_over: async (r) => find(locks, r.of).handOver(await findWaiter(r), { timeout: r.wait_ms }),
  break: ({ name, token, by, reason, grace_ms: grace, now }) =>
    client.breakLock(name, token, { by, reason, grace, now }),
  lease: async (r, signal) =>
    trackLease(r.id, await client.lease(r.names ?? r.name, { ...options(r, signal), ttl: `${r.ttl_ms}ms` })),
  adopt: (r) => void refs.set(r.id, r.ref),
  async renew({ of, ttl_ms }) {
    const ttl = `${ttl_ms}ms`;
    if (leases.has(of)) await find(leases, of).renew({ ttl });
    else trackLease(of, await client.renewLease(find(refs, of), { ttl }));
    const { floor, pendingBreak } = find(leases, of);
    return { floor, ...describeBreak(pendingBreak) };
  },
  take: async (r) => trackLease(r.id, await client.takeLease(find(refs, r.of), { ttl: `${r.ttl_ms}ms` })),
  held: (r) => ({ held: findHold(r.of)?.held, valid: Boolean(findHold(r.of)?.remaining) }),
  set_value: ({ of, value }) =>
    (locks.get(of) ?? leases.get(of))?.setValue(value) ?? client.setLeaseValue(find(refs, of), value),
  release({ of, after_ms: after, outcome, exit_code: exitCode, message }) {
    const result = { outcome, exitCode, message };
    const options = { ...result, after };
    return (
      leases.get(of)?.release(options) ?? findHold(of)?.release(result) ?? client.releaseLease(find(refs, of), options)
    );
  },
  dispose: (r) => find(leases, r.of)[Symbol.asyncDispose](),
  cancel: (r) => calls.get(r.of)?.abort(),
  check: async (r) => ({ validity: (await client.checkToken(r.name, r.token)).validity }),
  leader: async (r) => describe(await client.leader(r.name)),
  holder: async ({ name, liveness }) =>
    describeHolder((await client.get(name, { liveness }))?.holders[0] ?? assert.fail(`${name} has no holder`)),
  async waiters({ id, name }) {
    for (const { identity, priority, value } of (await client.get(name))?.waiters ?? [])
      write({ id, event: "item", identity, priority, value: value.toString() });
  },
  async list({ id, name: prefix }) {
    for await (const { name, holderCount, waiterCount } of client.list(prefix))
      write({ id, event: "item", name, holders: holderCount, waiting: waiterCount });
  },
  async observe({ id, name }, signal) {
    for await (const leader of client.observe(name, { signal })) write({ id, event: "leader", ...describe(leader) });
  },
  async watch({ id, name, prefix, current, after }, signal) {
    const onStart = () => enter("callbacks", "onStart");
    for await (const event of client.watch(name, { prefix, current, after, onStart, signal })) {
      const details = "value" in event && { value: event.value.toString(), trace_id: event.traceId };
      write({ ...event, ...details, id, event: "change", by_account: "by" in event ? event.byAccount : "" });
    }
  },
};

async function handleRequest(request: Request): Promise<void> {
  const { id, op } = request;
  const call = new AbortController();
  calls.set(id, call);
  try {
    const operation = operations[op] ?? assert.fail(`unknown op ${op}`);
    write(Object.assign({ id }, await operation(request, call.signal)));
  } catch (error) {
    if (error instanceof LockdError)
      write({
        id,
        error: errorName(error),
        kind: error.kind,
        message: error.message,
        identity: error.holder,
        ...describeBreak(error.cause),
      });
    else if (error instanceof DOMException)
      write({ id, error: abortName(request, error), kind: Reflect.get(error, "kind"), message: error.message });
    else if (error === WORK_FAILED) write({ id, error: "failed" });
    else throw error;
  } finally {
    calls.delete(id);
  }
}

for await (const line of createInterface({ input: process.stdin })) void handleRequest(JSON.parse(line));
process.exit();
