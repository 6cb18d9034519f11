// Fault injection tests that use the client's internals. typescript_test.go starts the node.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { ignore } from "../src/abort.js";
import { Acquisition } from "../src/acquire.js";
import { Client } from "../src/client.js";
import { parseEndpoint, resolveConfig } from "../src/config.js";
import { Connection } from "../src/connection.js";
import { Context } from "../src/context.js";
import { Dialer } from "../src/dialer.js";
import { campaign } from "../src/election.js";
import { LockBrokenError, LockdError } from "../src/errors.js";
import { Revocations, SPARE_REVOCATIONS } from "../src/revocations.js";
import { Code, Fields, NO_ID, Type } from "../src/wire.js";

const TTL = 600_000;
const TIMEOUT = 60_000;

async function listen(t: TestContext): Promise<string> {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function newContext(t: TestContext, grace?: number): Context {
  const context = new Context(resolveConfig({ ttl: TTL, grace }));
  t.after(() => context.close());
  return context;
}

test("a recovered cluster is found while two of its old nodes are unresponsive", async (t) => {
  const endpoints = [await listen(t), await listen(t), await listen(t)];
  let cluster = Buffer.alloc(16, 1);
  let hungAttempt: PromiseWithResolvers<Fields> | undefined;
  t.mock.method(Connection.prototype, "handshake", async function (this: Connection, expectedCluster: Buffer) {
    if (this.endpoint !== endpoints[0]) {
      // Attempts on the unresponsive nodes always overlap.
      hungAttempt?.reject(new Error("connect timed out"));
      hungAttempt = Promise.withResolvers();
      return await hungAttempt.promise;
    }
    if (!expectedCluster.equals(NO_ID) && !expectedCluster.equals(cluster))
      throw new LockdError("wrong-cluster", "recovered");
    return new Fields([1, cluster]);
  });
  const dialer = new Dialer({ ...resolveConfig({ endpoints, tls: false }), responseTimeout: 2 });
  const signal = AbortSignal.timeout(TIMEOUT);
  (await dialer.dial(signal)).close();
  cluster = Buffer.alloc(16, 2);
  const connection = await dialer.dial(signal);
  connection.close();
  assert.equal(connection.endpoint, endpoints[0]);
});

test("a cluster that never had a leader is replaced by one that has, but not the reverse", async (t) => {
  const endpoints = [await listen(t), await listen(t)];
  const [stale, live] = endpoints;
  let liveIsUp = false;
  t.mock.method(Connection.prototype, "handshake", async function (this: Connection, expectedCluster: Buffer) {
    if (this.endpoint === live && !liveIsUp) throw new Error("connection refused");
    const cluster = Buffer.alloc(16, this.endpoint === live ? 2 : 1);
    if (!expectedCluster.equals(NO_ID) && !expectedCluster.equals(cluster))
      throw new LockdError("wrong-cluster", "another cluster");
    this.incarnation = cluster;
    return new Fields([1, cluster, cluster, 1, 0, 0, [], this.endpoint === live ? 1 : 0, []]);
  });
  const dialer = new Dialer(resolveConfig({ endpoints, tls: false }));
  const signal = AbortSignal.timeout(TIMEOUT);
  const first = await dialer.dial(signal);
  t.after(() => first.close());
  const closeFirst = t.mock.method(first, "close");
  liveIsUp = true;
  for (const avoid of [stale, live]) {
    const connection = await dialer.dial(signal, avoid);
    connection.close();
    assert.equal(connection.endpoint, live);
  }
  assert.equal(closeFirst.mock.callCount(), 1);
});

test("a cluster is kept when its incarnation arrives late and when it loses its leader", async (t) => {
  const endpoints = [await listen(t), await listen(t)];
  const [own, other] = endpoints;
  let incarnation = NO_ID;
  t.mock.method(Connection.prototype, "handshake", async function (this: Connection) {
    if (this.endpoint === other && incarnation === NO_ID) throw new Error("connection refused");
    const cluster = Buffer.alloc(16, this.endpoint === own ? 1 : 2);
    this.incarnation = incarnation;
    return new Fields([1, cluster, incarnation, 1, 0, 0, [], 1, []]);
  });
  const dialer = new Dialer(resolveConfig({ endpoints, tls: false }));
  const signal = AbortSignal.timeout(TIMEOUT);
  const first = await dialer.dial(signal);
  t.after(() => first.close());
  incarnation = Buffer.alloc(16, 3);
  const learned = await listen(t);
  dialer.update(first, 1, [new Fields([1, "n1", learned])]);
  dialer.update(first, 0, []);
  assert.ok(dialer.endpoints.includes(learned));
  dialer.update(first, 1, []);
  dialer.update(first, 0, []);
  const second = await dialer.dial(signal, own);
  second.close();
  assert.equal(second.endpoint, own);
  assert.equal(first.closed, false);
});

test("a name is reached although its first addresses refuse or never respond", async (t) => {
  const config = resolveConfig({});
  const { port } = parseEndpoint(config.endpoints[0] ?? "");
  const closed = Promise.withResolvers<unknown>();
  const silent = createServer((socket) => socket.on("error", ignore).on("close", closed.resolve).resume());
  t.after(() => silent.close());
  await once(silent.listen(port, "127.0.0.3"), "listening");
  const addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.1"].map((address) => ({ address, family: 4 }));
  t.mock.method(dns, "lookup", (_: string, __: object, done: (...result: unknown[]) => void) => done(null, addresses));
  const dialer = new Dialer(resolveConfig({ endpoints: `node.test:${port}` }));
  (await dialer.dial(AbortSignal.timeout(TIMEOUT))).close();
  await closed.promise;
});

test("a session survives a connection to a node that has no incarnation yet", async (t) => {
  const context = newContext(t);
  const session = await context.session(context.closing);
  const connect = (incarnation: Buffer) => session.handleConnect({ incarnation, send() {} } as unknown as Connection);
  connect(NO_ID);
  assert(session.check());
  connect(Buffer.alloc(16, 3));
  assert(!session.check());
});

test("a lock that is broken before its grant arrives is not returned", async (t) => {
  const context = newContext(t);
  const session = await context.session(context.closing);
  const error = new LockBrokenError(t.name, "oncall", "stuck");
  t.mock.method(Revocations.prototype, "find", () => ({ until: 0, error }), { times: 1 });
  await assert.rejects(new Acquisition(context, t.name, {}).lock(), error);
  t.mock.method(Revocations.prototype, "find", () => ({ until: 0, error }), { times: 1 });
  assert((await campaign(context, t.name, {}).next()).value?.held && session.check());
});

test("the holds of a lost session end before its pending calls", async (t) => {
  const context = newContext(t);
  const lock = await new Acquisition(context, t.name, {}).lock();
  const session = await context.session(context.closing);
  const events: string[] = [];
  session.signal.listen(() => events.push("call"));
  lock.signal.addEventListener("abort", () => events.push("hold"));
  session.markEnded("by the test");
  assert.deepEqual(events, ["hold", "call"]);
});

test("an aborted takeover can be retried", async (t) => {
  await using client = new Client({ ttl: TTL });
  const old = await client.lease(t.name, { ttl: TTL });
  const stop = new AbortController();
  const aborted = client.takeLease(old.ref, { ttl: TTL, signal: stop.signal });
  stop.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  await using taken = await client.takeLease(old.ref, { ttl: 2 * TTL });
  assert.equal((await client.leader(t.name))?.token, taken.token);
  await assert.rejects(client.takeLease(old.ref, { ttl: TTL }), { code: "not-held" });
});

test("withLock does not run the function if the lock is already lost", async (t) => {
  await using client = new Client({ ttl: TTL });
  const context = newContext(t);
  const lock = await new Acquisition(context, t.name, {}).lock();
  (await context.session(context.closing)).markLost("between the grant and the work");
  t.mock.method(client, "lock", async () => lock);
  const work = t.mock.fn();
  await assert.rejects(client.withLock(t.name, work), { code: "lost" });
  assert.equal(work.mock.callCount(), 0);
});

for (const cause of ["deadline", "deadline without holds", "cluster"]) {
  test(`Close leaves the safety margin only to the holders of a session that the client gave up: ${cause}`, async (t) => {
    const context = newContext(t);
    const lock = await new Acquisition(context, t.name, {}).lock();
    const session = await context.session(context.closing);
    if (cause === "deadline without holds") await lock.release();
    const request = t.mock.method(context.transport, "request");
    const sentClose = () => request.mock.calls.some((call) => call.arguments[0].type === Type.Close);
    // This timer starts before that of the margin and is shorter, so it always fires first.
    const stopped = setTimeout(cause === "deadline" ? 900 : 0);
    if (cause === "cluster") {
      assert.throws(() => session.throwIfEnded(new Fields([Code.SessionUnknown])), { code: "lost" });
    } else {
      const deadline = session.validUntil;
      t.mock.method(context.clock, "now", () => deadline);
    }
    assert(!session.check() && lock.signal.aborted);
    await stopped;
    assert.equal(sentClose(), cause !== "deadline");
    await session.closed;
    await using other = new Client({ ttl: TTL });
    assert(await other.tryLock(t.name));
  });
}

test("a hold that a break has ended still gets the safety margin", async (t) => {
  const context = newContext(t);
  const lock = await new Acquisition(context, t.name, {}).lock();
  const session = await context.session(context.closing);
  await using operator = new Client({ ttl: TTL });
  await operator.breakLock(t.name, lock.token, { grace: TTL });
  while (!lock.breaking.aborted) await setTimeout(1);
  const request = t.mock.method(context.transport, "request");
  const stopped = setTimeout(900); // starts before the margin and is shorter
  const deadline = session.validUntil;
  t.mock.method(context.clock, "now", () => deadline);
  assert(!lock.held && !session.check());
  await stopped;
  assert(!request.mock.calls.some((call) => call.arguments[0].type === Type.Close));
});

test("the Close of a lost session keeps its lock-delay", async (t) => {
  const context = new Context(resolveConfig({ ttl: 2000 }));
  t.after(() => context.close());
  await new Acquisition(context, t.name, { lockDelay: "1m" }).lock();
  const session = await context.session(context.closing);
  const request = t.mock.method(context.transport, "request");
  session.markLost("no responses");
  await session.closed;
  assert(request.mock.calls.some((call) => call.arguments[0].type === Type.Close));
  await using other = new Client({ ttl: TTL });
  assert.equal(await other.tryLock(t.name), undefined);
  assert.equal(await other.leader(t.name), undefined);
});

test("the grace period is sent to the cluster and shortens the validity", async (t) => {
  const send = t.mock.method(Connection.prototype, "send");
  await using lock = await new Acquisition(newContext(t, TIMEOUT), t.name, {}).lock();
  const open = send.mock.calls.find((call) => call.arguments[0] === Type.Open);
  assert.deepEqual(open?.arguments[1].slice(3, 5), [TTL * 1e6, TIMEOUT * 1e6]);
  assert(lock.held && lock.remaining < TIMEOUT);
});

test("old revocations are evicted, but their grants stay revoked", () => {
  const [intact, broken, last] = [1, 2, 3 * SPARE_REVOCATIONS];
  const holds = new Set([intact, broken]);
  const revocations = new Revocations();
  const revocation = { until: 1, error: new LockBrokenError("a", "oncall", "stuck") };
  for (let token = broken; token <= last; token++) {
    revocations.add(token, revocation);
    revocations.trim(holds, 1);
  }
  const found = Array.from({ length: last - 1 }, (_, i) => revocations.find("a", broken + i, holds));
  assert(found.every((each) => each && each.until <= revocation.until));
  assert(found.filter((each) => each === revocation).length <= SPARE_REVOCATIONS + 3);
  assert.equal(found[0], revocation);
  assert.equal(revocations.find("a", intact, holds), undefined);
  assert.equal(revocations.find("a", last + 1, holds), undefined);
});

test("a timeout names a recent disk stall", async (t) => {
  const context = newContext(t);
  let now = context.clock.now();
  t.mock.method(context.clock, "now", () => now);
  await new Acquisition(context, t.name, {}).lock();
  const read = t.mock.method(Connection.prototype, "read");
  read.mock.mockImplementationOnce(async () => ({
    type: Type.DiskStalled,
    fields: new Fields(["writes on n2 are too slow"]),
  }));
  await new Acquisition(context, `${t.name}/other`, {}).lock(); // its response starts the next read
  assert.match(context.transport.unavailable().message, /disk is stalled: writes on n2/);
  now += 2000;
  assert.doesNotMatch(context.transport.unavailable().message, /disk/);
});
