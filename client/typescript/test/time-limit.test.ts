// Tests for atMost that the shared scenarios cannot express. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client } from "../src/client.js";
import { Connection } from "../src/connection.js";
import { formatDuration } from "../src/duration.js";
import { TimeLimitError } from "../src/errors.js";
import type { Lock } from "../src/lock.js";
import type { Value } from "../src/msgpack.js";
import { currentLock, runOnce } from "../src/run-once.js";
import { Session } from "../src/session.js";
import { Type } from "../src/wire.js";
import { mockClock } from "./mock-clock.js";

const ttl = "10m";
const atMost = 120_000;

async function assertInterrupted(name: string): Promise<void> {
  await using client = new Client({ ttl });
  await using next = await client.lock(name, { wait: "1m" });
  assert.deepEqual([next.previous.how, next.previousResult?.outcome], ["expired", "interrupted"]);
}

test("progress restarts the timer, but not after a limit that no timer has detected", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  const lock = await client.lock(t.name, { atMost, backgroundRelease: true });
  for (let i = 0; i < 3; i++) {
    advance(atMost / 2);
    lock.progress();
  }
  assert(lock.held && lock.remaining <= atMost);
  advance(atMost);
  lock.progress();
  assert.throws(() => lock.signal.throwIfAborted(), { code: "lost", message: /time limit of 2m exceeded/ });
  await assert.rejects(lock.release({ outcome: "succeeded" }), TimeLimitError);
  await assertInterrupted(t.name);
});

test("a job that exceeds its limit synchronously is not a success", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  const job = runOnce(t.name, { atLeast: "1h", timeout: "2m", retryFailed: true, atMost, client }, () => {
    currentLock().setResult({ outcome: "succeeded" });
    advance(atMost);
  });
  await assert.rejects(job(), TimeLimitError);
  await assertInterrupted(t.name);
});

test("work that stops at its limit rejects with the limit, unless it has its own error", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  const hang = ({ signal }: Lock) => {
    const aborted = setTimeout(atMost, undefined, { signal });
    advance(atMost);
    return aborted;
  };
  await assert.rejects(client.withLock(t.name, hang, { atMost }), TimeLimitError);
  const fail = (lock: Lock) => hang(lock).catch(() => Promise.reject(new RangeError()));
  await assert.rejects(client.withLock(t.name, fail, { atMost }), RangeError);
});

test("a campaign signals its leader after a suspend, and continues", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  for await (const { previousResult, signal } of client.campaign(t.name, { atMost })) {
    if (previousResult) return assert.equal(previousResult.outcome, "interrupted");
    const aborted = once(signal, "abort");
    advance(atMost);
    await aborted;
  }
  assert.fail("the campaign has ended");
});

test("a limit above 2^31 ms does not overflow a timer, and ends with the release", async (t) => {
  const advance = mockClock(t);
  const warnings = t.mock.method(process, "emitWarning");
  await using client = new Client({ ttl });
  await client.withLock(t.name, () => client.get(t.name), { atMost: "100d" });
  const work = async (lock: Lock) => {
    await lock.release();
    advance(atMost);
  };
  await client.withLock(t.name, work, { atMost });
  assert.equal(warnings.mock.callCount(), 0);
});

test("a re-entry keeps the limit after the outer level is released", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  const parent = await client.lock(t.name, { atMost });
  await assert.rejects(client.lock(t.name, { parent, reentrant: true, atMost }), { message: /atMost.*re-entry/ });
  const inner = await client.lock(t.name, { parent, reentrant: true });
  await parent.release();
  advance(atMost);
  await assert.rejects(inner.release(), TimeLimitError);
  await assertInterrupted(t.name);
});

test("a re-entry in flight does not end the hold as released", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  const parent = await client.lock(t.name, { atMost });
  const send = Connection.prototype.send;
  t.mock.method(Connection.prototype, "send", function (this: Connection, type: number, fields: Value[]) {
    send.call(this, type, fields);
    if (type !== Type.Acquire || !parent.held) return;
    advance(atMost);
    void parent[Symbol.asyncDispose]();
  });
  await assert.rejects(client.lock(t.name, { parent, reentrant: true }), TimeLimitError);
  await assertInterrupted(t.name);
});

test("a close after the limit waits for the release", async (t) => {
  const advance = mockClock(t);
  await using client = new Client({ ttl });
  await using other = new Client({ ttl });
  const lock = await client.lock(t.name, { atMost });
  advance(atMost);
  assert(!lock.held);
  void client.close();
  await other.get(t.name);
  await assert.rejects(lock.release(), TimeLimitError);
  await assertInterrupted(t.name);
});

test("a session that is lost after the limit does not end the hold as closed", async (t) => {
  const advance = mockClock(t);
  const addHold = t.mock.method(Session.prototype, "addHold");
  await using client = new Client({ ttl });
  await using lock = await client.lock(t.name, { atMost });
  advance(atMost);
  assert(!lock.held);
  const session = addHold.mock.calls[0]?.this;
  assert(session instanceof Session);
  session.markLost("injected");
  await assertInterrupted(t.name);
});

test("a limit must be a positive duration", async (t) => {
  await using client = new Client({ ttl });
  for (const atMost of [0, -1, NaN, Infinity, "60"])
    await assert.rejects(client.lock(t.name, { atMost }), { code: "invalid", message: /atMost/ });
});

test("durations are formatted without empty units", () => {
  assert.deepEqual([250, 1500, 59_999.9, 3_601_000].map(formatDuration), ["250ms", "1.5s", "1m", "1h1s"]);
});
