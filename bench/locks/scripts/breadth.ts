// A worker that runs the operations of the breadth benchmark with the TypeScript client. worker.go
// defines its input and output, breadth_operations.go the operations, and breadth_fixture.go the
// locks that they find.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { type Attributes, context, ROOT_CONTEXT, type Span, type SpanKind, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { BatchSpanProcessor, type ReadableSpan, TracerProvider } from "@opentelemetry/sdk-trace";
import { Client, type Lease, type Lock, LockLostError, type LockOptions, SkippedError, type WatchEvent } from "lockd";
import { Gate, Holders } from "lockd/guard";

interface RecordedSpan {
  name: string;
  kind: SpanKind;
  /** The index of an earlier span, or -1. */
  parent: number;
  attributes: Attributes;
  events: { name: string; attributes?: Attributes }[];
  links: Attributes[];
}

interface Job {
  Endpoints: string[];
  Fixture: { Crowd: number; Token: number };
  Traced: boolean;
  Spans: RecordedSpan[] | null;
}

interface Step {
  Operation: string;
  Lanes: number;
  Tasks: number;
  Count: number;
  /** In nanoseconds. */
  Window: number;
}

/** A lock name of one operation, and the state that the operation keeps between its runs. */
interface Lane {
  name: string;
  runs: number;
  lock?: Lock;
  lease?: Lease;
  events?: AsyncIterator<WatchEvent>;
}

const BUSY = "bench/busy";
const SLOTS = 100_000;
const SCHEDULE = "@yearly UTC";
const TTL = "10m";
const VALUE = "10.0.0.8:8080";
const SHORT_DELAY = "10ms";
const NANOS_PER_MILLI = 1e6;

const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const job: Job = JSON.parse(String((await input.next()).value));
const { Crowd: crowd, Token: token } = job.Fixture;
const connect = (): Client => new Client({ endpoints: job.Endpoints, ttl: TTL });
const client = connect();
const gate = new Gate(client);
const holders = new Holders(client, "semaphore");

/** The exporter discards all spans, except while this is set. */
let kept: ReadableSpan[] | undefined;
const exporter = {
  export(spans: ReadableSpan[], done: (result: { code: number }) => void): void {
    kept?.push(...spans);
    done({ code: 0 });
  },
  shutdown: async (): Promise<void> => {},
};
const provider = new TracerProvider({ spanProcessors: [new BatchSpanProcessor({ exporter })] });
const tracer = provider.getTracer("lockd");

/** Turns tracing on as NodeSDK does, and returns the spans of one pair. */
async function record(): Promise<RecordedSpan[]> {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(provider);
  const spans: ReadableSpan[] = [];
  kept = spans;
  await pair(`bench/${process.pid}-traced-0`);
  await provider.forceFlush();
  kept = undefined;
  return spans.map((span) => ({
    name: span.name,
    kind: span.kind,
    parent: spans.findIndex((other) => other.spanContext().spanId === span.parentSpanContext?.spanId),
    attributes: span.attributes,
    events: span.events,
    links: span.links.map((link) => link.attributes ?? {}),
  }));
}

/** Records the job's spans with the SDK alone. */
function replay(): void {
  const started: Span[] = [];
  for (const { name, kind, parent, attributes, events, links } of job.Spans ?? []) {
    const parentSpan = parent < 0 ? undefined : started[parent];
    const parentContext = parentSpan ? trace.setSpan(ROOT_CONTEXT, parentSpan) : ROOT_CONTEXT;
    const span = tracer.startSpan(name, { kind, attributes }, parentContext);
    for (const event of events) span.addEvent(event.name, event.attributes);
    for (const link of links) span.addLink({ context: span.spanContext(), attributes: link });
    span.end();
    started.push(span);
  }
  assert(started.length > 0, "no spans were recorded");
}

async function pair(names: string | string[], options?: LockOptions): Promise<void> {
  const lock = await client.lock(names, options);
  await lock.release();
}

function noWork(): void {}

function newName(lane: Lane): string {
  lane.runs++;
  return `${lane.name}-${lane.runs}`;
}

async function ownLease(lane: Lane): Promise<Lease> {
  lane.lease ??= await client.lease(lane.name, { ttl: TTL });
  return lane.lease;
}

async function awaitEvent(events: AsyncIterator<WatchEvent>, kind: WatchEvent["kind"]): Promise<void> {
  while ((await events.next()).value.kind !== kind);
}

const unrelated: Lock[] = [];
const reentrant = { reentrant: true };

const actions: Record<string, (lane: Lane) => Promise<unknown>> = {
  keep: async (lane) => unrelated.push(await client.lock(newName(lane))),
  pair: ({ name }) => pair(name),
  traced: ({ name }) => pair(name),
  replayed: ({ name }) => pair(name).then(replay),
  handover: ({ name }) => pair(name),
  block: ({ name }) => client.withLock(name, noWork),
  background: ({ name }) => pair(name, { backgroundRelease: true }),
  "time-limit": ({ name }) => client.withLock(name, noWork, { atMost: "1h" }),
  refused: async () => assert.equal(await client.tryLock(BUSY), undefined),
  "wait-timeout": async () => assert.equal(await client.tryLock(BUSY, { wait: "1ms" }), undefined),
  priority: async () => assert.equal(await client.tryLock(BUSY, { wait: "1ms", priority: 1 }), undefined),
  "min-hold": (lane) => client.withLock(newName(lane), noWork, { atLeast: SHORT_DELAY }),
  shared: () => pair("readers", { shared: true }),
  semaphore: () => pair("semaphore", { slots: SLOTS }),
  several: ({ name }) => pair([`${name}-a`, `${name}-b`, `${name}-c`, `${name}-d`]),
  nested: ({ name }) => client.withLock(name, () => client.withLock(`${name}-inner`, noWork)),
  reentered: ({ name }) => client.withLock(name, () => client.withLock(name, noWork, reentrant), reentrant),
  lease: async ({ name }) => (await client.lease(name, { ttl: TTL })).release(),
  "lease-delay": async (lane) => (await client.lease(newName(lane), { ttl: TTL })).release({ after: SHORT_DELAY }),
  "lease-renew": async (lane) => (await ownLease(lane)).renew(),
  "lease-value": async (lane) => (await ownLease(lane)).setValue(VALUE),
  election: async ({ name }) => assert(await client.lead(name, (lock) => lock.held)),
  leader: async () => assert.equal((await client.leader(BUSY))?.token, token),
  "pool-item": () => pair("pool", { anyItem: true }),
  "pool-set": ({ name }) => client.setPool(name, { count: 8 }).then(() => client.deletePool(name)),
  get: async () => assert.equal((await client.get(BUSY))?.waiterCount, crowd),
  "check-token": async () => assert.equal((await client.checkToken(BUSY, token)).validity, "valid"),
  "guard-gate": () => gate.admit(BUSY, { token }),
  "guard-holders": () => client.withLock("semaphore", (lock) => holders.admit(lock.token), { slots: SLOTS }),
  "job-run": (lane) => client.withLock(newName(lane), noWork, { every: SCHEDULE }),
  "job-skipped": () => assert.rejects(pair("jobs/0", { every: SCHEDULE }), (error) => error instanceof SkippedError),
  async connect({ name }) {
    const other = connect();
    await other.withLock(name, noWork);
    await other.close();
  },
  async successor({ name }) {
    const lock = await client.lock(name);
    const waiter = (await client.get(name))?.waiters[0];
    await (waiter ? lock.handOver(waiter) : lock.release());
  },
  async "set-value"(lane) {
    lane.lock ??= await client.lock(lane.name);
    await lane.lock.setValue(VALUE);
  },
  async break({ name }) {
    const work = async (lock: Lock): Promise<void> => {
      await Promise.all([once(lock.signal, "abort"), client.breakLock(name, lock.token, { now: true })]);
    };
    await assert.rejects(client.withLock(name, work), (error) => error instanceof LockLostError);
  },
  async "lease-take"(lane) {
    lane.lease = await client.takeLease((await ownLease(lane)).ref, { ttl: TTL });
  },
  async shard({ name }) {
    await client.setPool(name, { count: 1, settle: SHORT_DELAY });
    const member = client.runShards(name, () => client.deletePool(name));
    await assert.rejects(member, { code: "no-pool" });
  },
  async list() {
    let count = 0;
    for await (const _ of client.list("listed/")) count++;
    assert.equal(count, crowd);
  },
  async observe() {
    const leaders = client.observe(BUSY);
    assert.equal((await leaders.next()).value?.token, token);
    await leaders.return();
  },
  async "watch-open"() {
    const events = client.watch(BUSY, { current: true });
    await awaitEvent(events, "current");
    await events.return();
  },
  async "watch-event"(lane) {
    if (!lane.events) {
      lane.events = client.watch(lane.name, { current: true });
      await awaitEvent(lane.events, "current");
    }
    await pair(lane.name);
    await awaitEvent(lane.events, "ended");
  },
};

const lanes = new Map<string, Lane>();

/** Runs one task of a step, and returns its number of runs. */
async function runTask(step: Step, task: number, deadline: number): Promise<number> {
  const action = actions[step.Operation];
  assert(action, `unknown operation ${step.Operation}`);
  const name = `bench/${process.pid}-${step.Operation}-${task % step.Lanes}`;
  const lane = lanes.get(name) ?? { name, runs: 0 };
  lanes.set(name, lane);
  let count = 0;
  for (; count < step.Count || performance.now() < deadline; count++) await action(lane);
  return count;
}

console.log(JSON.stringify(job.Traced ? { Spans: await record() } : {}));
for await (const line of input) {
  const step: Step = JSON.parse(line);
  const deadline = performance.now() + step.Window / NANOS_PER_MILLI;
  const counts = await Promise.all(Array.from({ length: step.Tasks }, (_, task) => runTask(step, task, deadline)));
  console.log(JSON.stringify({ Grants: counts }));
}
