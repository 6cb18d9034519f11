// Tests for the spans of waits and holds. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type Context, context, ROOT_CONTEXT, SpanStatusCode, trace } from "@opentelemetry/api";
import { BasicTracerProvider, type ReadableSpan } from "@opentelemetry/sdk-trace-base";
import { ignore } from "../src/abort.js";
import { Client } from "../src/client.js";
import { Commands } from "../src/commands.js";
import { Context as LockdContext } from "../src/context.js";
import type { Lock } from "../src/lock.js";
import { runOnce } from "../src/run-once.js";
import { Transport } from "../src/transport.js";
import { Fields, Type } from "../src/wire.js";

const TTL = 600_000;
const WAIT = "lockd.lock.wait";
const HOLD = "lockd.lock.hold";

const active = new AsyncLocalStorage<Context>();
context.setGlobalContextManager({
  active: () => active.getStore() ?? ROOT_CONTEXT,
  with: (value, work, self, ...args) => active.run(value, () => work.apply(self as never, args)),
  bind: (_, target) => target,
  enable: () => assert.fail("not used"),
  disable: () => assert.fail("not used"),
});

/** Returns a function that finds the last ended span with a name and, if given, a token. */
function recordSpans(
  t: TestContext,
  onSpan: (span: ReadableSpan) => void = ignore,
): (name: string, token?: number) => ReadableSpan {
  const spans: ReadableSpan[] = [];
  const onEnd = (span: ReadableSpan) => {
    spans.push(span);
    onSpan(span);
  };
  const processor = { onStart: ignore, onEnd, forceFlush: async () => {}, shutdown: async () => {} };
  trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [processor] }));
  t.after(() => trace.disable());
  return (name, token) =>
    spans.findLast((span) => span.name === name && span.attributes["lockd.token"] === token) ??
    assert.fail(`no span ${name} with token ${token}`);
}

const idOf = (span: ReadableSpan): string => span.spanContext().spanId;

/** Starts a request, and returns when it is queued. */
async function enqueue(client: Client, name: string, signal?: AbortSignal): Promise<{ granted: Promise<Lock> }> {
  const queued = Promise.withResolvers<number>();
  const granted = client.lock(name, { onQueued: queued.resolve, signal });
  await queued.promise;
  return { granted };
}

test("waits and holds have the attributes of the Go client", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  const names = [t.name, `${t.name}/second`];
  const lock = await client.lock(names);
  const request = t.mock.method(LockdContext.prototype, "request");
  await client.get(t.name);
  const holder = (await request.mock.calls[0]?.result)?.fields.struct(5).struct(7).struct(0);
  const sessionId = holder?.struct(1).bytes(0).toString("hex"); // as other clients see it
  await lock.release({ outcome: "failed", message: "private" });
  const [wait, hold] = [find(WAIT, lock.token), find(HOLD, lock.token)];
  const common = {
    "lockd.lock.name": t.name,
    "lockd.lock.names": names,
    "lockd.lock.mode": "exclusive",
    "lockd.token": lock.token,
    "lockd.session.id": sessionId,
  };
  assert.deepEqual(wait.attributes, { ...common, "lockd.outcome": "acquired", "lockd.previous": "unknown" });
  assert.deepEqual(hold.attributes, { ...common, "lockd.outcome": "failed", "error.type": "failed" });
  assert.deepEqual(hold.status, { code: SpanStatusCode.ERROR, message: "failed" });
  assert.equal(hold.parentSpanContext?.spanId, idOf(wait));

  await client.lock(t.name);
  await client.tryLock(t.name);
  const refused = { "lockd.lock.name": t.name, "lockd.lock.mode": "exclusive", "lockd.outcome": "not_acquired" };
  assert.deepEqual(find(WAIT).attributes, refused);
});

test("the span of a lost hold is interrupted", async (t) => {
  const ended = Promise.withResolvers<ReadableSpan>();
  recordSpans(t, (span) => span.name === HOLD && ended.resolve(span));
  await using client = new Client({ ttl: TTL });
  const lock = await client.lock(t.name);
  await client.breakLock(t.name, lock.token);
  const { attributes, status } = await ended.promise;
  assert.deepEqual([attributes["lockd.outcome"], status.code], ["interrupted", SpanStatusCode.ERROR]);
  assert.equal(attributes["error.type"], "lost");
});

test("a failed wait has an error.type", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  await client.lock(t.name);
  await assert.rejects(client.lock(t.name, { slots: 2 }));
  assert.equal(find(WAIT).attributes["error.type"], "invalid");

  const controller = new AbortController();
  const { granted } = await enqueue(client, t.name, controller.signal);
  controller.abort(new Error("stop"));
  await assert.rejects(granted);
  assert.equal(find(WAIT).attributes["error.type"], "canceled");
});

for (const wrapper of ["withLock", "runOnce"]) {
  test(`the work of ${wrapper} is a child of the hold, which is a child of the caller`, async (t) => {
    const find = recordSpans(t);
    await using client = new Client({ ttl: TTL });
    const tracer = trace.getTracer("test");
    const work = async () => {
      const token = (await client.leader(t.name))?.token;
      tracer.startSpan("work").end();
      return token;
    };
    const token = await tracer.startActiveSpan("caller", (caller) => {
      const running =
        wrapper === "withLock" ? client.withLock(t.name, work) : runOnce(t.name, { atLeast: 0, client }, work)();
      return running.finally(() => caller.end());
    });
    const hold = find(HOLD, token);
    assert.equal(find("work").parentSpanContext?.spanId, idOf(hold));
    assert.equal(hold.parentSpanContext?.spanId, idOf(find("caller")));
    assert.equal(hold.attributes["lockd.outcome"], "succeeded");
  });
}

test("the example records one trace", async (t) => {
  const spans: ReadableSpan[] = [];
  recordSpans(t, (span) => spans.push(span));
  t.mock.method(console, "log", ignore);
  t.mock.method(process, "once", () => process);
  await import(new URL("../../../examples/tracing/main.js", import.meta.url).href);
  const parentOf = (span: ReadableSpan) => spans.find((other) => idOf(other) === span.parentSpanContext?.spanId);
  assert.deepEqual(Object.fromEntries(spans.map((span) => [span.name, parentOf(span)?.name])), {
    "nightly job": undefined,
    [WAIT]: "nightly job",
    [HOLD]: "nightly job",
    "write report": HOLD,
  });
});

test("a wait links to the span of every hold that blocked it", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  const first = await client.lock(t.name);
  const [next, last] = [await enqueue(client, t.name), await enqueue(client, t.name)];
  const info = await client.get(t.name);
  await first.release();
  const second = await next.granted;
  await second.release();
  const { links, attributes } = find(WAIT, (await last.granted).token);
  assert.equal(attributes["lockd.queue.ahead"], 1);
  assert.deepEqual(
    links.map((link) => [link.context.spanId, link.attributes?.["lockd.link"], link.attributes?.["lockd.token"]]),
    [first, second].map(({ token }) => [idOf(find(HOLD, token)), "blocked_by", token]),
  );
  assert(links.every((link) => typeof link.attributes?.["lockd.blocked_seconds"] === "number"));
  assert.deepEqual(
    [info?.holders[0]?.traceId, info?.waiters[0]?.traceId],
    [first, second].map(({ token }) => find(WAIT, token).spanContext().traceId),
  );
});

test("a link reports a zero share of the wait", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  const holder = await client.lock(t.name);
  const { granted } = await enqueue(client, t.name);
  const { structs } = Fields.prototype;
  t.mock.method(Fields.prototype, "structs", function (this: Fields, position: number) {
    return structs.call(this, position).map((item) => Object.assign(item, { milliseconds: () => 0 }));
  });
  await holder.release();
  const { links } = find(WAIT, (await granted).token);
  assert.equal(links[0]?.attributes?.["lockd.blocked_seconds"], 0);
});

test("a canceled wait links to the requests of the holders at its start", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  const holder = await client.lock(t.name);
  const request = t.mock.method(LockdContext.prototype, "request");
  const stop = new AbortController();
  const { granted } = await enqueue(client, t.name, stop.signal);
  await setImmediate();
  await request.mock.calls[0]?.result; // the query for the holders
  await setImmediate();
  stop.abort();
  await assert.rejects(granted, { name: "AbortError" });
  assert.deepEqual(
    find(WAIT).links.map((link) => [link.context.spanId, link.attributes]),
    [[idOf(find(WAIT, holder.token)), { "lockd.link": "blocked_by", "lockd.token": holder.token }]],
  );
});

test("the query for the holders is a child of the wait, and the release a child of the caller", async (t) => {
  const find = recordSpans(t);
  await using client = new Client({ ttl: TTL });
  const holder = await client.lock(t.name);
  const request = t.mock.method(Transport.prototype, "request");
  const parentOf = (type: number) =>
    request.mock.calls
      .findLast((call) => call.arguments[0]?.type === type)
      ?.arguments[0]?.trace?.toString("hex", 16, 24);
  const token = await trace.getTracer("test").startActiveSpan("caller", async (caller) => {
    const { granted } = await enqueue(client, t.name);
    await setImmediate();
    await holder.release();
    const lock = await granted;
    await lock.release();
    caller.end();
    return lock.token;
  });
  assert.deepEqual([parentOf(Type.Get), parentOf(Type.Release)], [idOf(find(WAIT, token)), idOf(find("caller"))]);
});

test("a span processor runs after the release", async (t) => {
  const events: string[] = [];
  recordSpans(t, ({ name }) => events.push(name));
  const { run } = Commands.prototype;
  t.mock.method(Commands.prototype, "run", async function (this: Commands, ...args: Parameters<typeof run>) {
    const outcome = await run.apply(this, args);
    if (args[0] === Type.Release) events.push("released");
    return outcome;
  });
  await using client = new Client({ ttl: TTL });
  await client.withLock(t.name, ignore);
  assert.deepEqual(events, [WAIT, "released", HOLD]);
});
