// Tests for handovers and breaks beyond the shared scenarios. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client } from "../src/client.js";
import { Commands } from "../src/commands.js";
import type { Lock } from "../src/lock.js";
import type { LockOptions } from "../src/lock-options.js";
import { Transport } from "../src/transport.js";

const TTL = 600_000;
const timeout = "1h";

async function acquire(client: Client, names: string | string[], options?: LockOptions): Promise<Required<Lock>> {
  return (await client.lock(names, options)) as Required<Lock>;
}

/** Returns once the request is queued. */
async function enqueue(client: Client, name: string, options: LockOptions): Promise<{ granted: Promise<Lock> }> {
  const queued = Promise.withResolvers<number>();
  const granted = client.lock(name, { ...options, onQueued: queued.resolve });
  await queued.promise;
  return { granted };
}

test("a failed nomination leaves the lock held", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await acquire(client, t.name);
  await assert.rejects(lock.handOver(), { code: "not-held", message: /no such waiter/ });
  const shared = await acquire(client, `${t.name}/shared`, { shared: true });
  await assert.rejects(shared.handOver(), { code: "invalid", message: /exclusive/ });
  assert(lock.held && shared.held);
});

test("a handover ends the minimum hold, and a duplicate nomination does not prepare twice", async (t) => {
  await using client = new Client({ ttl: TTL });
  const handle = Commands.prototype.handleNominated;
  t.mock.method(Commands.prototype, "handleNominated", function (this: Commands, seq: number, index: number) {
    return Promise.all([handle.call(this, seq, index), handle.call(this, seq, index)]);
  });
  const lock = await acquire(client, t.name, { atLeast: "1h" });
  const prepare = t.mock.fn();
  const { granted } = await enqueue(client, t.name, { prepare });
  await lock.handOver(undefined, { timeout });
  assert.equal((await granted).previous.how, "handed on");
  assert.equal(prepare.mock.callCount(), 1);
});

test("a waiter whose prepare callback throws still receives the lock", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  await using client = new Client({ ttl: TTL });
  const lock = await acquire(client, t.name);
  const { granted } = await enqueue(client, t.name, { prepare: () => Promise.reject(new Error("cold cache")) });
  const [successor] = await Promise.all([granted, lock.handOver(undefined, { timeout })]);
  assert.equal(successor.previous.how, "handed on");
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /prepare failed: cold cache/);
});

test("a handover that is aborted after the nomination releases the lock", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await acquire(client, t.name);
  const [stop, prepared] = [new AbortController(), Promise.withResolvers<void>()];
  const { granted } = await enqueue(client, t.name, { prepare: () => prepared.promise });
  const nominate = lock.nominate.bind(lock);
  t.mock.method(lock, "nominate", () => nominate().then(() => stop.abort()));
  await assert.rejects(lock.handOver(undefined, { timeout, signal: stop.signal }), { name: "AbortError" });
  assert.equal(lock.held, false);
  assert((await granted).held);
  prepared.resolve();
});

test("a lock with several names can be handed to a waiter for any of them", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await acquire(client, [`${t.name}/first`, t.name]);
  const { granted } = await enqueue(client, t.name, {});
  const [waiter] = (await client.get(t.name))?.waiters ?? [];
  const [successor] = await Promise.all([granted, lock.handOver(waiter, { timeout })]);
  assert(successor.held);
});

test("closing the client ends a handover and aborts the preparation", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lock = await acquire(client, t.name);
  const preparing = Promise.withResolvers<AbortSignal>();
  const prepare = (signal: AbortSignal) => {
    preparing.resolve(signal);
    return once(signal, "abort");
  };
  const { granted } = await enqueue(client, t.name, { prepare });
  const calls = [granted, lock.handOver(undefined, { timeout })].map((call) =>
    assert.rejects(call, { code: "closed" }),
  );
  const signal = await preparing.promise;
  await Promise.all([client.close(), ...calls]);
  assert(signal.aborted);
});

test("a leader does not yield to a candidate with the same priority", async (t) => {
  await using client = new Client({ ttl: TTL });
  for await (const leadership of client.campaign(t.name, { priority: 1, yieldAfter: "50ms" })) {
    const stop = new AbortController();
    const { granted } = await enqueue(client, t.name, { priority: 1, signal: stop.signal });
    // The next request is the leader's poll. A call that follows its response follows any nomination.
    const polled = Promise.withResolvers<unknown>();
    const request = Transport.prototype.request;
    t.mock.method(Transport.prototype, "request").mock.mockImplementationOnce(function (this: Transport, ...args) {
      const response = request.apply(this, args);
      polled.resolve(response);
      return response;
    });
    await polled.promise;
    await leadership.setValue("first");
    await leadership.setValue("second");
    assert.equal(leadership.signal.aborted, false);
    stop.abort();
    await assert.rejects(granted, { name: "AbortError" });
    break;
  }
});

for (const end of ["returns", "is aborted"]) {
  test(`a leader that ${end} during the grace period of a break campaigns again`, async (t) => {
    await using client = new Client({ ttl: TTL });
    const result = await client.lead(t.name, async ({ breaking, previous, token }) => {
      if (previous.how === "broken") return "second term";
      await Promise.all([once(breaking, "abort"), client.breakLock(t.name, token, { grace: TTL })]);
      if (end === "is aborted") await setTimeout(TTL, undefined, { signal: breaking });
      return "first term";
    });
    assert.equal(result, "second term");
  });
}

test("an immediate break ends this client's own lease", async (t) => {
  await using client = new Client({ ttl: TTL, identity: "é".repeat(200) });
  await using other = new Client({ ttl: TTL });
  // This client has no session, so the cluster does not notify it.
  const lease = await client.renewLease((await other.lease(t.name, { ttl: TTL })).ref, { ttl: TTL });
  await assert.rejects(client.breakLock("another lock", lease.token, { now: true }), { code: "not-held" });
  assert(lease.held);
  await client.breakLock(t.name, lease.token, { now: true });
  await assert.rejects(lease.setValue(""), { code: "broken", by: "é".repeat(128) });
});

test("setValue detects that a lease has ended", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const lease = await client.lease(t.name, { ttl: TTL });
  await other.releaseLease(lease.ref);
  await assert.rejects(lease.setValue("late"), { code: "not-held" });
  assert.equal(lease.held, false);
});
