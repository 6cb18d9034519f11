// Tests that application code cannot delay or outlast the end of a hold. typescript_test.go starts
// the node.

import assert from "node:assert/strict";
import { once } from "node:events";
import type { LookupFunction } from "node:net";
import { performance } from "node:perf_hooks";
import { type TestContext, test } from "node:test";
import { trace } from "@opentelemetry/api";
import { BasicTracerProvider, type SpanProcessor } from "@opentelemetry/sdk-trace-base";
import { Client } from "../src/client.js";
import { Clock } from "../src/clock.js";
import { Resolver } from "../src/resolver.js";

const TTL = 600_000;

function processSpans(t: TestContext, hooks: Partial<SpanProcessor>): void {
  const processor = { onStart() {}, onEnd() {}, forceFlush: async () => {}, shutdown: async () => {}, ...hooks };
  trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [processor] }));
  t.after(() => trace.disable());
}

/** Returns a function that has the effect of blocking the event loop for a duration. */
function blocker(t: TestContext): (duration?: number) => void {
  const { now } = Clock.prototype;
  let blocked = 0;
  t.mock.method(Clock.prototype, "now", function (this: Clock) {
    return now.call(this) + blocked;
  });
  return (duration = TTL) => {
    blocked += duration;
  };
}

test("all holds end before a span processor or onSession runs", async (t) => {
  const block = blocker(t);
  const events: string[] = [];
  processSpans(t, { onEnd: () => events.push("span") });
  await using client = new Client({ ttl: TTL, onSession: (state) => events.push(state) });
  const locks = [await client.lock(`${t.name}/a`), await client.lock(`${t.name}/b`)];
  for (const lock of locks) lock.signal.addEventListener("abort", () => events.push("abort"));
  events.length = 0;
  block();
  assert.equal(locks[0]?.held, false);
  await client.close();
  assert.deepEqual(events, ["abort", "abort", "span", "span", "lost"]);
});

test("every listener runs if each one reads the next hold", async (t) => {
  const block = blocker(t);
  await using client = new Client({ ttl: TTL });
  const locks = await Promise.all(Array.from({ length: 100 }, (_, i) => client.lease(`${t.name}/${i}`, { ttl: TTL })));
  let [depth, maxDepth, correct] = [0, 0, 0];
  for (const [i, { signal }] of locks.entries()) {
    signal.addEventListener("abort", () => {
      maxDepth = Math.max(maxDepth, ++depth);
      const next = locks[i + 1];
      if (!next || (!next.held && next.signal.aborted && next.signal.reason.code === "lost")) correct++;
      depth--;
    });
  }
  block();
  assert.equal(locks[0]?.held, false);
  assert.equal(correct, locks.length);
  assert(maxDepth < locks.length / 2, "the depth of the stack grows with the number of holds");
});

test("timers run between the buffered events of a watch", async (t) => {
  await using client = new Client({ ttl: TTL });
  await client.lock(Array.from({ length: 60 }, (_, i) => `${t.name}/${i}`));
  let [now, pending, maxPending] = [performance.now(), 0, 0];
  t.mock.method(performance, "now", () => now);
  for await (const { kind } of client.watch(t.name, { prefix: true, current: true })) {
    if (kind === "current") break;
    maxPending = Math.max(maxPending, ++pending);
    setTimeout(() => pending--, 1);
    now += 10; // the duration of the application's step
  }
  assert(maxPending > 0 && maxPending < 10, `${maxPending} events passed before a timer ran`);
});

test("a span processor that throws affects no lock", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  await using client = new Client({ ttl: TTL });
  for (const hook of ["onStart", "onEnd"]) {
    trace.disable();
    processSpans(t, { [hook]: () => assert.fail("exporter failed") });
    const signal = await client.withLock(t.name, (lock) => lock.signal, { wait: 0 });
    assert(signal.aborted);
  }
  assert.equal(warn.mock.callCount(), 1);
});

test("a hold that is lost while a span processor blocks is not returned", async (t) => {
  const block = blocker(t);
  let blocks = true;
  processSpans(t, { onEnd: ({ name }) => blocks && name === "lockd.lock.wait" && block() });
  await using client = new Client({ ttl: TTL });
  await assert.rejects(client.lock(t.name), { code: "lost" });
  await assert.rejects(client.lease(`${t.name}/lease`, { ttl: TTL }), { code: "lost" });
  await using candidate = new Client({
    ttl: TTL,
    onSession(state) {
      if (state === "lost") blocks = false;
    },
  });
  assert((await candidate.campaign(t.name).next()).value?.held);
});

test("a lock is not returned if its parent expired during the request", async (t) => {
  const block = blocker(t);
  await using client = new Client({ ttl: TTL });
  const parent = await client.lease(`${t.name}/parent`, { ttl: TTL / 10 });
  processSpans(t, { onEnd: () => block(TTL / 10) });
  await assert.rejects(client.lock(t.name, { parent }), { code: "lost", message: /lease/ });
});

test("a break without a grace period ends all levels before the listeners of breaking run", async (t) => {
  await using client = new Client({ ttl: TTL });
  const outer = await client.lock(t.name);
  const inner = await client.lock(t.name, { parent: outer, reentrant: true });
  const events: unknown[] = [];
  outer.signal.addEventListener("abort", () => events.push(inner.held));
  outer.breaking.addEventListener("abort", () => events.push("breaking"));
  await Promise.all([once(outer.breaking, "abort"), client.breakLock(t.name, outer.token)]);
  assert.deepEqual(events, [false, "breaking"]);
});

test("a lookup that hangs or fails is shared, and yields the previous address", async (t) => {
  const lookup = t.mock.fn<LookupFunction>();
  const resolver = new Resolver(1);
  const resolve = () => resolver.resolve("node", lookup).then(String, (error) => error.code);
  const respond = (code: string | null, address = ""): void =>
    lookup.mock.calls.at(-1)?.arguments[2](code ? Object.assign(new Error(code), { code }) : null, address);
  const first = resolve();
  respond(null, "127.0.0.1");
  assert.deepEqual([await first, await resolve(), await resolve()], Array(3).fill("127.0.0.1"));
  assert.equal(lookup.mock.callCount(), 2);
  for (const [code, address, expected] of [
    ["EAI_AGAIN", "", "127.0.0.1"],
    [null, "127.0.0.2", "127.0.0.2"],
    ["ENOTFOUND", "", "ENOTFOUND"],
  ] as const) {
    const pending = resolve();
    respond(code, address);
    assert.equal(await pending, expected);
  }
});
