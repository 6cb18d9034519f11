// Tests of the detection of an unresponsive node. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Acquisition } from "../src/acquire.js";
import { Client } from "../src/client.js";
import { resolveConfig } from "../src/config.js";
import type { Connection } from "../src/connection.js";
import { Context } from "../src/context.js";
import { Probe } from "../src/probe.js";
import { startTimer, stopTimer } from "../src/real-time.js";
import { getRequest } from "../src/views.js";
import { Type } from "../src/wire.js";

const TTL = 600_000;

/** Returns a client that retries no request by itself, so that only a probe starts a failover. */
function newContext(t: TestContext): Context {
  const context = new Context({ ...resolveConfig({ ttl: TTL }), responseTimeout: TTL });
  t.after(() => context.close());
  return context;
}

/** Discards the requests on the current connection, and returns their types. */
function silence(t: TestContext, context: Context): number[] {
  const types: number[] = [];
  t.mock.method(context.transport.connections[0] as Connection, "send", (type: number) => void types.push(type));
  return types;
}

test("a command is sent on a second connection if the leader ignores a keepalive", async (t) => {
  const context = newContext(t);
  const held = await new Acquisition(context, t.name, {}).lock();
  const discarded = silence(t, context);
  await new Acquisition(context, `${t.name}/next`, { wait: 0 }).lock();
  assert.deepEqual(discarded.slice(0, 2), [Type.Acquire, Type.KeepAlive]);
  assert(held.held);
});

test("a request without a session leaves a silent leader", async (t) => {
  const context = newContext(t);
  await context.request(Type.Get, getRequest(t.name));
  const [silent] = context.transport.connections;
  silence(t, context);
  await context.request(Type.Get, getRequest(t.name));
  assert(silent?.closed);
});

test("a waiter leaves a silent leader", { timeout: 60_000 }, async (t) => {
  await using holder = new Client({ ttl: TTL });
  const held = await holder.lock(t.name);
  const context = newContext(t);
  const queued = Promise.withResolvers<number>();
  const waiter = new Acquisition(context, t.name, { onQueued: queued.resolve }).lock();
  await queued.promise;
  const closed = Promise.withResolvers<void>();
  const silent = context.transport.connections[0] as Connection;
  const close = silent.close.bind(silent);
  t.mock.method(silent, "close", () => closed.resolve(close()));
  silence(t, context);
  await closed.promise;
  await held.release();
  assert((await waiter).held);
});

test("the probe timeout adapts to false alarms and latency", (t) => {
  const sample = startTimer(() => {}, 1);
  stopTimer(sample);
  const unref = t.mock.method(Object.getPrototypeOf(sample), "unref");
  let steps: number[] = [];
  let now = 0;
  const probe = new Probe(1000, { sendProbe: () => steps.push(now), failOver: () => steps.push(now) });
  /** Runs the timers of a silent connection, and returns the times of the probe and the failover. */
  function runTimers(): number[] {
    [steps, now] = [[], 0];
    let next = unref.mock.callCount();
    probe.expectResponse();
    for (; next < unref.mock.callCount(); next++) {
      const timer = unref.mock.calls[next]?.this as NodeJS.Timeout & { _idleTimeout: number; _onTimeout(): void };
      const { _idleTimeout: delay, _onTimeout: callback } = timer;
      stopTimer(timer);
      now += delay;
      callback();
    }
    return steps;
  }
  assert.deepEqual(runTimers(), [125, 325]);
  probe.recordMessage(false);
  assert.deepEqual(runTimers(), [250, 650]);
  probe.recordMessage(false);
  probe.recordLatency(5000);
  assert.deepEqual(runTimers(), [1250, 3250]);
  probe.recordMessage(false);
  for (let i = 0; i < 20; i++) probe.recordLatency(1);
  assert.deepEqual(runTimers(), [125, 325]);
});
