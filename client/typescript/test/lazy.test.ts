// Tests of the work that the client does only on demand. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createNoopMeter, type Meter, metrics, trace } from "@opentelemetry/api";
import { BasicTracerProvider } from "@opentelemetry/sdk-trace-base";
import { Client } from "../src/client.js";

const TTL = 600_000;

test("a lock whose signals are unused creates no signal", async (t) => {
  await using client = new Client({ ttl: TTL });
  await client.withLock(t.name, () => {});
  const signal = t.mock.getter(AbortController.prototype, "signal");
  await client.withLock(t.name, () => {});
  await (await client.lock(t.name)).release();
  assert.equal(signal.mock.callCount(), 0);
});

test("the use of a released lock fails with a stack trace", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await client.lock(t.name);
  await lock.release();
  await assert.rejects(async () => await lock.setValue("x"), { code: "released", stack: /lazy\.test/ });
});

test("signals that are first read after the end of a hold have aborted", async (t) => {
  await using client = new Client({ ttl: TTL });
  const released = await client.lock(`${t.name}/released`);
  const broken = await client.lock(`${t.name}/broken`);
  const closed = await client.lock(`${t.name}/closed`);
  await released.release();
  await client.breakLock(broken.name, broken.token);
  while (broken.held) await client.get(t.name);
  await client.close();
  // The getter of the prototype reads the internal state, which APIs such as fetch may use.
  const signals = [released.signal, released.breaking, broken.breaking, broken.signal, closed.signal];
  const codes = signals.map((signal) => Reflect.get(AbortSignal.prototype, "reason", signal)?.code);
  assert.deepEqual(codes, ["released", undefined, "broken", "broken", "closed"]);
  assert.equal(released.signal.reason.message, `${released.name} was released`);
  await assert.rejects(released.setValue("late"), (error) => error === released.signal.reason);
});

test("telemetry that is set up during a wait or hold records the rest of it", async (t) => {
  await using client = new Client({ ttl: TTL });
  const first = await client.lock(t.name);
  const waiting = client.withLock(t.name, () => {});
  const recorded: string[] = [];
  const meter: Meter = Object.create(createNoopMeter());
  meter.createHistogram = (name) => ({ record: () => recorded.push(name) });
  metrics.setGlobalMeterProvider({ getMeter: () => meter });
  const provider = new BasicTracerProvider();
  const startSpan = t.mock.method(provider.getTracer("lockd"), "startSpan");
  trace.setGlobalTracerProvider(provider);
  t.after(() => {
    metrics.disable();
    trace.disable();
  });
  await first.release();
  await waiting;
  const [hold, wait] = ["lockd.client.lock.hold.duration", "lockd.client.lock.wait.duration"];
  assert.deepEqual(recorded.toSorted(), [hold, hold, wait]);
  assert.deepEqual(
    startSpan.mock.calls.map((call) => call.arguments[0]),
    ["lockd.lock.hold"],
  );
});

test("a break and a handover do not visit unrelated holds", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using unrelated = await client.lock(`${t.name}/unrelated`);
  const { token } = unrelated;
  const readToken = t.mock.fn(() => token);
  Object.defineProperty(unrelated, "token", { get: readToken });
  const queued = Promise.withResolvers<number>();
  const first = await client.lock(t.name);
  const granted = client.lock(t.name, { onQueued: queued.resolve });
  await queued.promise;
  await first.handOver();
  await using second = await granted;
  await client.breakLock(t.name, second.token);
  while (second.held) await client.get(t.name);
  assert.equal(readToken.mock.callCount(), 0);
});
