// Tests for shutdown, lead and the warnings about stuck calls, beyond the shared scenarios.
// typescript_test.go starts the node.

import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { on, once } from "node:events";
import { describe, type TestContext, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { ignore } from "../src/abort.js";
import { Acquisition } from "../src/acquire.js";
import { Client } from "../src/client.js";
import { resolveConfig } from "../src/config.js";
import { Context } from "../src/context.js";
import type { Lease } from "../src/lease.js";
import { runOnce } from "../src/run-once.js";

const TTL = 600_000;
const FOREVER = { timeout: Infinity };
/** It exceeds the time after which a request inspects its callers. */
const SLOW = 700;

/** Resolves to the message of the next warning that contains the text. */
async function nextWarning(code: string, text: string): Promise<string> {
  for await (const [warning] of on(process, "warning"))
    if (warning.code === code && warning.message.includes(text)) return warning.message;
  return assert.fail("the events have ended");
}

describe("shutdown", { concurrency: true }, () => {
  test("serves the queued and the new requests of a running job", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const blocker = await other.lock(`${t.name}/a`);
    const queued = Promise.withResolvers<number>();
    const job = runOnce(t.name, { atLeast: 0, client }, async () => {
      await client.withLock(`${t.name}/a`, ignore, { onQueued: queued.resolve });
      return client.withLock(`${t.name}/b`, () => "done");
    });
    const running = job();
    await queued.promise;
    const shutdowns = [client.shutdown(FOREVER), client.shutdown(FOREVER)];
    await assert.rejects(job(), { code: "closed" });
    await blocker.release();
    assert.deepEqual(await Promise.all([running, ...shutdowns]), ["done", true, true]);
  });

  test("does not wait for its callers, and keeps their locks", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const work = async () => {
      assert(await client.shutdown(FOREVER));
      assert.equal(await other.tryLock(t.name), undefined);
    };
    const nested = () => client.withLock(`${t.name}/inner`, work);
    await assert.rejects(client.withLock(t.name, nested), { code: "closed" });
    await other.withLock(t.name, ignore);
  });

  test("warns once of the handles that it waits for, but not of blocks", async (t) => {
    const client = new Client({ ttl: TTL });
    const messages: string[] = [];
    process.on("warning", ({ message }) => message.includes(t.name) && messages.push(message));
    const handle = await client.lock(`${t.name}/handle`);
    const entered = Promise.withResolvers<void>();
    const job = client.withLock(`${t.name}/block`, async () => {
      entered.resolve();
      await nextWarning("LOCKD_SHUTDOWN_WAITING", t.name);
      await setTimeout(10);
      await handle.release();
    });
    await entered.promise;
    await Promise.all([job, client.shutdown(FOREVER), client.shutdown(FOREVER)]);
    assert.deepEqual(messages, [`shutdown is waiting for locks that are not released: ${handle.name}`]);
  });

  test("is cut short by close", async (t) => {
    const client = new Client({ ttl: TTL });
    await client.lock(t.name);
    const [drained] = await Promise.all([client.shutdown(FOREVER), client.close()]);
    assert.equal(drained, false);
  });

  test("keeps a handle after its deadline, even if close follows", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    {
      await using _ = await client.lock(t.name);
      assert.equal(await client.shutdown({ signal: AbortSignal.abort() }), false);
      await client.close();
      assert.equal(await other.tryLock(t.name), undefined);
    }
    await other.withLock(t.name, ignore);
  });

  test("does not wait for a lost handle", async (t) => {
    const client = new Client({ ttl: TTL });
    const { token } = await client.lock(t.name);
    const drained = client.shutdown(FOREVER);
    await client.breakLock(t.name, token).catch(ignore);
    assert(await drained);
  });

  test("ends a campaign loop and a standby without an error", async (t) => {
    const client = new Client({ ttl: TTL });
    let results: Promise<unknown>[] = [];
    for await (const { signal } of client.campaign(t.name)) {
      results = [client.lead(t.name, () => "elected"), client.shutdown(FOREVER)];
      assert(signal.aborted);
    }
    assert.deepEqual(await Promise.all(results), [undefined, true]);
  });

  test("does not hide the error of a leader", async (t) => {
    const client = new Client({ ttl: TTL });
    const work = async () => {
      void client.shutdown(FOREVER);
      await setImmediate();
      throw new Error("flush failed");
    };
    await assert.rejects(client.lead(t.name, work), /flush failed/);
  });
});

for (const end of ["shutdown", "close"] as const) {
  test(`a retry loop lets the event loop run after ${end}`, async (t) => {
    const client = new Client({ ttl: TTL });
    const { ref, token } = await client.lease(t.name, { ttl: TTL });
    await client[end]();
    const calls = [
      () => client.withLock(t.name, ignore),
      () => client.get(t.name),
      () => client.list().next(),
      () => client.watch(t.name).next(),
      () => client.observe(t.name).next(),
      () => client.breakLock(t.name, token),
      () => client.renewLease(ref, { ttl: TTL }),
      () => client.takeLease(ref, { ttl: TTL }),
      () => client.setLeaseValue(ref, ""),
      () => client.releaseLease(ref),
    ];
    for (const call of calls) {
      let hasRun = false;
      void setImmediate().then(() => {
        hasRun = true;
      });
      for (let i = 0; i < 1000 && !hasRun; i++) await assert.rejects(call, { code: "closed" });
      assert(hasRun, String(call));
    }
  });
}

test("a request warns after 15 seconds behind a handle of its own client", async (t) => {
  await using client = new Client({ ttl: TTL });
  const handle = await client.lock(t.name);
  // The client ignores fake timers, so the test finds the real timer and runs its callback.
  const started = Promise.withResolvers<() => void>();
  const hook = createHook({
    init(_id, type, _trigger, timer) {
      if (type === "Timeout" && Reflect.get(timer, "_idleTimeout") === 15_000)
        started.resolve(Reflect.get(timer, "_onTimeout"));
    },
  }).enable();
  t.after(() => hook.disable());
  const warning = nextWarning("LOCKD_SELF_WAIT", t.name);
  const request = client.withLock(t.name, ignore);
  const fire = await started.promise;
  fire();
  assert.match(await warning, /has waited 15s .* waits for itself/);
  await handle.release();
  await request;
});

test("a failover does not close the connection whose end would free the lock", async (t) => {
  const context = new Context(resolveConfig({ ttl: TTL }));
  const lock = await new Acquisition(context, t.name, {}).lock();
  const work = async () => {
    await context.close();
    const [parked] = context.transport.connections;
    const next = await context.dialer.dial(new AbortController().signal);
    context.transport.confirm(next, 0);
    next.close();
    assert.equal(parked?.closed, false);
  };
  await assert.rejects(lock.run(work), { code: "closed" });
  await context.close();
});

/** Returns a lease with a lock-delay that is lost for its holder, but not yet in the cluster. */
async function lostLease(t: TestContext, client: Client): Promise<Lease> {
  const lease = await client.lease(t.name, { ttl: TTL, lockDelay: "1m" });
  const { clock } = Reflect.get(lease, "context") as Context;
  const later = t.mock.method(clock, "now", () => Infinity);
  assert(!lease.held);
  later.mock.restore();
  return lease;
}

test("the release of a lost lease by reference keeps the lock-delay", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using other = new Client({ ttl: TTL });
  const lease = await lostLease(t, client);
  await client.releaseLease(lease.ref);
  assert.equal(await other.tryLock(lease.name), undefined);
});

test("the release of a lost lease starts the lock-delay, and a delayed release has no effect", async (t) => {
  await using client = new Client({ ttl: TTL });
  const lease = await lostLease(t, client);
  await assert.rejects(lease.release({ after: "1s" }), { code: "lost" });
  assert.equal((await client.leader(t.name))?.token, lease.token);
  await assert.rejects(lease.release(), { code: "lost" });
  assert.equal(await client.leader(t.name), undefined);
  assert.equal(await client.tryLock(t.name), undefined);
});

describe("a warning", { concurrency: true }, () => {
  test("reports the error of a former leader, which then leads again", async (t) => {
    await using client = new Client({ ttl: TTL });
    const warning = nextWarning("LOCKD_LEADER_FAILED", t.name);
    let terms = 0;
    const result = await client.lead(t.name, async ({ signal, token }) => {
      if (++terms === 2) return "second term";
      await Promise.all([once(signal, "abort"), client.breakLock(t.name, token)]);
      throw new Error("rollback failed");
    });
    assert.equal(result, "second term");
    assert.match(await warning, /rollback failed/);
  });

  test("reports the loser of a race, but not a lock that is awaited or used", async (t) => {
    await using client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const warning = nextWarning("LOCKD_UNRECEIVED", t.name);
    const [first, last] = [await other.lock(`${t.name}/received`), await other.lock(`${t.name}/raced`)];
    const read = () => client.lock(first.name, { shared: true });
    const received = [(async () => void (await read()))(), read().then(({ token }) => token)];
    await Promise.race([client.lock(last.name), setTimeout(SLOW)]);
    await first.release();
    await Promise.all(received);
    await last.release();
    assert.match(await warning, /raced was granted/);
  });
});
