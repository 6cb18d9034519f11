// Tests for behavior that the shared scenarios do not cover. typescript_test.go starts a node with
// TLS and sets the LOCKD_* environment variables.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import os from "node:os";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { createNoopMeter } from "@opentelemetry/api";
import { Client, type Hold, LockLostError, type LockOptions, type SessionState } from "lockd";

const HOUR = 3_600_000;

function connect(): Client {
  return new Client({ ttl: 120_000, identity: "tester" });
}

function advanceWallClock(t: TestContext): void {
  const now = Date.now;
  t.mock.method(Date, "now", () => now() + HOUR);
}

/** Simulates a one-hour suspend, during which the monotonic clock and timers do not advance. */
function suspend(t: TestContext): void {
  const uptime = os.uptime;
  t.mock.method(os, "uptime", () => uptime() + HOUR / 1000);
  advanceWallClock(t);
}

/** Simulates a blocked event loop, in which all clocks advance but no timer fires. */
function block(t: TestContext): void {
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + HOUR);
  suspend(t);
}

const probes: Record<string, (hold: Hold) => void> = {
  held: (hold) => assert.equal(hold.held, false),
  aborted: (hold) => assert.equal(hold.signal.aborted, true),
  reason: (hold) => assert(hold.signal.reason instanceof LockLostError),
  throwIfAborted: (hold) => assert.throws(() => hold.signal.throwIfAborted(), LockLostError),
};

for (const pause of [suspend, block]) {
  for (const [name, probe] of Object.entries(probes)) {
    test(`${name} reports the loss immediately after a ${pause.name}`, async (t) => {
      await using client = connect();
      await using lock = await client.lock(t.name);
      await using lease = await client.lease(`${t.name}/lease`, { ttl: HOUR });
      pause(t);
      probe(lock);
      probe(lease);
      await assert.rejects(lock.release(), LockLostError);
    });
  }
}

test("a suspend notifies listeners, and the next call opens a new session", async (t) => {
  const states: SessionState[] = [];
  await using client = new Client({ ttl: 120_000, onSession: (state) => states.push(state) });
  const holds = [await client.lock(t.name), await client.lease(`${t.name}/lease`, { ttl: HOUR })];
  const aborted = holds.map((hold) => once(hold.signal, "abort"));
  suspend(t);
  await Promise.all(aborted);
  assert(await client.tryLock(t.name));
  assert.deepEqual(states, ["open", "lost", "open"]);
});

test("a wall clock change does not end a hold", {
  skip: process.platform !== "linux" && "requires Linux",
}, async (t) => {
  await using client = connect();
  await using lock = await client.lock(t.name);
  advanceWallClock(t);
  assert(lock.held);
});

test("withLock returns the result, releases after an error, and reports a loss", async (t) => {
  await using client = connect();
  assert.equal(await client.withLock(t.name, () => 7), 7);
  await client.withLock(t.name, (lock) => lock.release());
  await assert.rejects(
    client.withLock(t.name, () => Promise.reject(new RangeError())),
    RangeError,
  );
  assert.equal(await client.get(t.name), undefined);
  await assert.rejects(
    client.withLock(t.name, () => block(t)),
    LockLostError,
  );
});

test("a lock that is not acquired names its holder as text", async (t) => {
  await using holder = new Client({ ttl: 120_000, identity: 'web"\x1b\x9b' });
  await holder.lock(t.name);
  for (const wait of [0, 1]) {
    const expected = { code: "not-acquired", holder: 'web"\x1b\x9b', message: /held by "web\\"\\u001b\\u\{9b\}"$/ };
    await assert.rejects(holder.lock(t.name, { wait }), expected);
  }
});

test("a signal aborts only the wait, and its listener is removed", async (t) => {
  await using client = connect();
  const stop = new AbortController();
  await using lock = await client.lock(t.name, { signal: stop.signal });
  assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
  await assert.rejects(
    client.lock(t.name, { signal: stop.signal, onQueued: () => stop.abort(new RangeError()) }),
    RangeError,
  );
  assert.equal(lock.signal.aborted, false);
  assert.equal(await client.tryLock(t.name), undefined);
  assert.doesNotMatch(inspect([client, lock], { depth: null }), /credential/);
});

test("a parent allows re-entry and enables deadlock detection", async (t) => {
  await using client = connect();
  await using other = connect();
  await using parent = await client.lock(t.name);
  await assert.rejects(client.lock(t.name, { parent }), { code: "already-held" });
  await assert.rejects(other.lock(t.name, { parent }), { code: "deadlock" });
  assert.equal(await client.withLock(t.name, (inner) => inner.token, { parent, reentrant: true }), parent.token);
  assert.equal((await client.checkToken(t.name, parent.token)).validity, "valid");
});

test("calls that exceed the request window can be aborted, granted and listed", async () => {
  await using client = connect();
  await client.lock("opens the session");
  const names = Array.from({ length: 1100 }, (_, i) => `many/${i}`).sort();
  const calls = names.map((name) => {
    const stop = new AbortController();
    // Abort after the request is sent but before its response.
    process.nextTick(() => stop.abort());
    return assert.rejects(client.lock(name, { signal: stop.signal }), { name: "AbortError" });
  });
  await Promise.all(calls);
  await Promise.all(names.map((name) => client.lock(name)));
  const listed: string[] = [];
  for await (const lock of client.list("many/")) listed.push(lock.name);
  assert.deepEqual(listed, names);
});

test("validTokens selects the holders among more tokens than fit in one request", async (t) => {
  await using client = connect();
  const acquire = () => client.lock(t.name, { slots: 3 });
  const [first, released, last] = [await acquire(), await acquire(), await acquire()];
  await released.release();
  const tokens = [first.token, ...Array<number>(1500).fill(released.token), last.token];
  assert.deepEqual(await client.validTokens(t.name, tokens), [first.token, last.token]);
});

test("a lease that is granted as its session ends is not leaked", async (t) => {
  await using client = connect();
  await client.lock("opens the session");
  const pending = client.lease(t.name, { ttl: 24 * HOUR, wait: 0 });
  process.nextTick(() => suspend(t));
  await using lease = await pending;
  assert.equal((await client.leader(t.name))?.token, lease.token);
});

test("a campaign continues after a loss, and resigns only after the loop body", async (t) => {
  await using client = connect();
  const stop = new AbortController();
  const tokens = new Set<number>();
  await assert.rejects(async () => {
    for await (const leadership of client.campaign(t.name, { signal: stop.signal })) {
      tokens.add(leadership.token);
      if (tokens.size === 1) suspend(t);
      if (tokens.size < 3) continue;
      stop.abort(new RangeError());
      assert(leadership.signal.aborted);
      assert.equal((await client.leader(t.name))?.token, leadership.token);
    }
  }, RangeError);
  assert.equal(await client.leader(t.name), undefined);
});

test("a watch delivers all events after onStart, and ends with its client", async (t) => {
  await using client = connect();
  const started = Promise.withResolvers<void>();
  const events = client.watch(t.name, { onStart: started.resolve });
  const first = events.next();
  await started.promise;
  const value = Buffer.alloc(65536, 0xfe);
  await client.lock(t.name, { value });
  const event = (await first).value;
  assert(event?.kind === "granted");
  assert.deepEqual([event.identity, event.pid, event.value], ["tester", process.pid, value]);
  await client.close();
  await assert.rejects(events.next(), { code: "closed" });
});

test("invalid arguments are rejected without ending the session", async (t) => {
  await using client = connect();
  await using lock = await client.lock(t.name);
  for (const names of ["", "a\n", "\ud800", "é".repeat(257), [], ["a", "a"]])
    await assert.rejects(client.lock(names), { code: "invalid" });
  const invalidOptions: LockOptions[] = [
    { wait: -1 },
    { wait: NaN },
    { slots: 0 },
    { slots: 1.5 },
    { count: 2 },
    { slots: 2, shared: true },
    { lockDelay: HOUR },
  ];
  for (const options of invalidOptions) await assert.rejects(client.lock("a", options), { code: "invalid" });
  await assert.rejects(client.releaseLease("a.1.b"), /ID.TOKEN.NAME/);
  await assert.rejects(client.releaseLease(`${"5e".repeat(16)}.1`), (error: Error) => !error.message.includes("5e5e"));
  await using longTTLClient = new Client({ ttl: HOUR });
  await assert.rejects(longTTLClient.lock("a"), { code: "invalid", message: /ttl/i });
  assert(lock.held);
});

test("an untrusted certificate, a server name mismatch and a missing client certificate fail", async () => {
  const ca = readFileSync(process.env.LOCKD_CACERT ?? "");
  const [cert, key, servername] = [ca, readFileSync(process.env.LOCKD_KEY ?? ""), process.env.LOCKD_SERVER_NAME];
  for (const tls of [
    { cert, key, servername },
    { ca, cert, key, servername: "wrong.invalid" },
    { ca, servername },
  ]) {
    await using client = new Client({ tls });
    await assert.rejects(client.lock("a"), { code: "tls" });
  }
});

test("the error for an unreachable node includes its address", async () => {
  await using server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const endpoints = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await using client = new Client({ endpoints, tls: false, timeout: 100 });
  const calls = [client.lock("a"), client.get("a"), client.watch("a").next()];
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "unavailable", message: new RegExp(endpoints) })));
});

test("metrics count waits, holds and losses", async (t) => {
  const recorded: string[] = [];
  const meter = createNoopMeter();
  t.mock.method(meter, "createHistogram", (name: string) => ({ record: () => recorded.push(name) }));
  t.mock.method(meter, "createCounter", (name: string) => ({ add: () => recorded.push(name) }));
  await using client = connect();
  await assert.rejects(
    client.withLock(t.name, () => suspend(t)),
    LockLostError,
  );
  assert.deepEqual(recorded, [
    "lockd.client.lock.wait.duration",
    "lockd.client.lock.hold.duration",
    "lockd.client.lock.lost",
  ]);
});
