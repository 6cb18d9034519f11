// Tests that a lease behaves the same by handle and by reference. typescript_test.go starts the
// node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { abortable, ignore } from "../src/abort.js";
import { Client } from "../src/client.js";
import { safetyMargin } from "../src/clock.js";
import { Connection } from "../src/connection.js";
import { Context } from "../src/context.js";
import { wireError } from "../src/errors.js";
import { Gate } from "../src/guard.js";
import type { Lease } from "../src/lease.js";
import type { Value } from "../src/msgpack.js";
import { Transport } from "../src/transport.js";
import { Type } from "../src/wire.js";

const TTL = 600_000;
const HOUR = 3_600_000;

function properties({ names, token, floor, slot, previous }: Lease): object {
  return { names, token, floor, slot, previous };
}

test("a renewal and a takeover by reference keep the properties of the lease", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const name = (suffix: string) => `${t.name}/${suffix}`;
  const [a, b, c, d, slots] = [name("a"), name("b"), name("c"), name("d"), name("slots")];
  await client.lease(slots, { ttl: TTL, slots: 3 });
  for (const each of [c, d]) await client.lease(each, { ttl: TTL, shared: true });
  const earlier = await client.lock([a, b]);
  const leases = [
    await client.lease([a, b], { ttl: TTL, onQueued: () => earlier.release() }),
    await client.lease([c, d], { ttl: TTL, shared: true }),
    await client.lease(slots, { ttl: TTL, slots: 3 }),
  ];
  assert.equal(leases[0]?.previous.how, "released");
  for (const lease of leases) {
    for (const each of [client, other])
      assert.deepEqual(properties(await each.renewLease(lease.ref, { ttl: TTL })), properties(lease));
    await using third = new Client({ ttl: TTL });
    const { names, slot } = await third.takeLease(lease.ref, { ttl: TTL });
    assert.deepEqual([names, slot], [lease.names, lease.slot]);
  }
});

test("a lease whose lock cannot be read raises no floor", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const first = await client.lease(t.name, { ttl: TTL, shared: true });
  const second = await client.lease(t.name, { ttl: TTL, shared: true });
  const { request } = Context.prototype;
  t.mock.method(Context.prototype, "request", function (this: Context, ...args: Parameters<Context["request"]>) {
    return args[0] === Type.Get ? Promise.reject(wireError(106)) : request.apply(this, args);
  });
  const gate = new Gate(client);
  await gate.admit(t.name, await other.renewLease(second.ref, { ttl: TTL }));
  await assert.doesNotReject(gate.admit(t.name, first));
});

test("a renewal and a release apply to every handle", async (t) => {
  await using client = new Client({ ttl: TTL });
  const first = await client.lease(t.name, { ttl: TTL });
  const second = await client.renewLease(first.ref, { ttl: HOUR });
  assert(first.remaining > TTL);
  await first.renew({ ttl: 3 * HOUR });
  assert(second.remaining > HOUR);
  let heldInListener: boolean | undefined;
  first.signal.addEventListener("abort", () => {
    heldInListener = second.held;
  });
  await client.releaseLease(first.ref);
  assert.equal(heldInListener, false);
  await second.release();
});

const endings: Record<string, [type: number, (client: Client, lease: Lease, signal: AbortSignal) => Promise<unknown>]> =
  {
    takeover: [Type.TakeLease, (client, { ref }, signal) => client.takeLease(ref, { ttl: TTL, signal })],
    release: [Type.ReleaseLease, (client, { ref }, signal) => client.releaseLease(ref, { signal })],
    break: [Type.Break, (client, { name, token }, signal) => client.breakLock(name, token, { now: true, signal })],
  };

for (const [name, [delayed, end]] of Object.entries(endings)) {
  test(`a lease is not renewed after a ${name} that may still arrive`, async (t) => {
    await using client = new Client({ ttl: TTL });
    const lease = await client.lease(t.name, { ttl: TTL });
    const stop = new AbortController();
    const { send } = Connection.prototype;
    const mock = t.mock.method(
      Connection.prototype,
      "send",
      function (this: Connection, type: number, fields: Value[]) {
        if (type === delayed) stop.abort();
        else send.call(this, type, fields);
      },
    );
    await assert.rejects(end(client, lease, stop.signal), { name: "AbortError" });
    await assert.rejects(client.renewLease(lease.ref, { ttl: TTL }), { code: "not-held" });
    assert(!lease.held);
    mock.mock.restore();
  });
}

test("a lease can be renewed after the cluster has rejected its release", async (t) => {
  await using client = new Client({ ttl: TTL });
  const { ref } = await client.lease(t.name, { ttl: TTL });
  const { send } = Connection.prototype;
  const unknownRequest = 0x3f;
  t.mock.method(Connection.prototype, "send", function (this: Connection, type: number, fields: Value[]) {
    send.call(this, type === Type.ReleaseLeaseAfter ? unknownRequest : type, fields);
  });
  await assert.rejects(client.releaseLease(ref, { after: TTL }), { code: "unsupported" });
  assert((await client.renewLease(ref, { ttl: TTL })).held);
});

test("a release at any point after the response to a renewal ends the new handle", async (t) => {
  await using client = new Client({ ttl: TTL });
  let responded = Promise.withResolvers<void>();
  const { request } = Context.prototype;
  t.mock.method(Context.prototype, "request", async function (this: Context, ...args: Parameters<Context["request"]>) {
    return await request.apply(this, args).finally(responded.resolve);
  });
  for (let microtasks = 0; microtasks < 20; microtasks++) {
    const lease = await client.lease(t.name, { ttl: TTL });
    responded = Promise.withResolvers<void>();
    const renewed = client.renewLease(lease.ref, { ttl: TTL }).catch(ignore);
    await responded.promise;
    for (let i = 0; i < microtasks; i++) await undefined;
    await lease.release();
    assert(!(await renewed)?.held, `${microtasks} microtasks`);
  }
});

test("an abort during the renewal of a slow grant releases the lease", async (t) => {
  await using client = new Client({ ttl: TTL, timeout: HOUR });
  const blocker = await client.lock(t.name);
  const [caller, queued, released] = [
    new AbortController(),
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
  ];
  const { request } = Transport.prototype;
  t.mock.method(Transport.prototype, "request", function (this: Transport, ...args: Parameters<Transport["request"]>) {
    const [{ type }, signal] = args;
    if (type === Type.ReleaseLease) released.resolve();
    if (type !== Type.RenewLease) return request.apply(this, args);
    caller.abort();
    return abortable(Promise.withResolvers<never>().promise, signal);
  });
  const ttl = 1000;
  const lease = client.lease(t.name, { ttl, signal: caller.signal, onQueued: () => queued.resolve() });
  await queued.promise;
  await sleep(2 * safetyMargin(ttl));
  await Promise.all([blocker.release(), assert.rejects(lease, { name: "AbortError" }), released.promise]);
});
