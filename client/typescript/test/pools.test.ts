// Tests for pools and shards, beyond the shared scenarios. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { on, once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, type Lock, LockLostError, type LockOptions, MovedError, type PoolOptions } from "lockd";

const TTL = 600_000;
const SETTLE = 10;

/** Records the shards of one member. Its work ends like most APIs of Node.js, with an AbortError. */
class Worker {
  readonly running = new Set<Lock>();
  readonly stopped: Lock[] = [];

  readonly work = async (shard: Lock): Promise<void> => {
    this.running.add(shard);
    try {
      await setTimeout(TTL, undefined, { signal: shard.signal });
    } finally {
      this.running.delete(shard);
      this.stopped.push(shard);
    }
  };

  async until(running: number): Promise<void> {
    while (this.running.size !== running) await setTimeout(10);
  }
}

async function nextWarning(code: string, text: string): Promise<string> {
  for await (const [warning] of on(process, "warning"))
    if (warning.code === code && warning.message.includes(text)) return warning.message;
  return assert.fail("the events have ended");
}

test("a member with 1,000 shards shares them and shuts down without a warning", async (t) => {
  const onWarning = t.mock.fn();
  process.on("warning", onWarning);
  t.after(() => process.off("warning", onWarning));
  const [client, other] = [new Client({ ttl: TTL }), new Client({ ttl: TTL })];
  const [first, second] = [new Worker(), new Worker()];
  await client.setPool(t.name, { count: 1000, settle: SETTLE });
  const { signal } = new AbortController();
  const calls = [client.runShards(t.name, first.work, { value: "first", signal })];
  await first.until(1000);
  calls.push(other.runShards(t.name, second.work, { value: "second" }));
  await second.until(500);

  assert.equal(first.stopped.length, 500);
  assert(first.stopped.every((shard) => shard.signal.reason instanceof MovedError));
  assert([...second.running].every((shard) => shard.previousResult?.outcome === "interrupted"));
  const members = (await client.get(t.name))?.holders.map(({ value, shards }) => `${value} ${shards}`);
  assert.deepEqual(members, ["first 500", "second 500"]);

  assert(await client.shutdown({ timeout: Infinity }));
  await second.until(1000);
  assert(await other.shutdown({ timeout: Infinity }));
  await Promise.all(calls);
  assert.equal(onWarning.mock.callCount(), 0);
});

describe("pools", { concurrency: true }, () => {
  test("an item is a lock with the name of its pool", async (t) => {
    await using client = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 2 });
    await using lock = await client.tryLock(t.name, { anyItem: true });
    const lease = await client.lease(t.name, { anyItem: true, ttl: TTL });
    assert.deepEqual([lock?.name, lock?.item, lock?.poolCount], [`${t.name}/0`, "0", 2]);
    assert.deepEqual([lease.names, lease.item], [[`${t.name}/1`], "1"]);
    assert.equal(await client.tryLock(t.name, { anyItem: true }), undefined);
    await client.releaseLease(lease.ref);
    assert.equal(await client.withLock(t.name, ({ item }) => item, { anyItem: true }), "1");
    await assert.rejects(client.setPool(`${t.name}/0`, { count: 1 }), { code: "wrong-kind" });
  });

  test("invalid definitions and options are rejected", async (t) => {
    await using client = new Client({ ttl: TTL });
    const definitions: [RegExp, PoolOptions][] = [
      [/either count or items/, {}],
      [/either count or items/, { count: 1, items: ["a"] }],
      [/invalid count/, { count: 100_001 }],
      [/at least one item/, { items: [] }],
      [/duplicate item "a"/, { items: ["a", "a"] }],
      [/control characters/, { items: ["\ud800"] }],
      [/size of items/, { items: Array.from({ length: 10_000 }, (_, i) => String(i).padEnd(200)) }],
      [/invalid settle/, { count: 1, settle: 5 }],
    ];
    for (const [message, options] of definitions)
      await assert.rejects(client.setPool(t.name, options), { code: "invalid", message });

    const conflicts: LockOptions = { shared: true, slots: 2, atLeast: 1, reentrant: true, every: "5m", prepare() {} };
    for (const [key, value] of Object.entries(conflicts))
      await assert.rejects(client.lock(t.name, { anyItem: true, [key]: value }), RegExp(`either ${key} or anyItem`));
    await assert.rejects(client.lock([t.name, "other"], { anyItem: true }), /one pool/);
    await assert.rejects(client.runShards(t.name, new Worker().work, { lockDelay: -1 }), /invalid lockDelay/);
    await assert.rejects(client.deletePool(t.name), { code: "no-pool", kind: "invalid" });
  });

  test("a signal ends the membership, which a watch reports", async (t) => {
    await using client = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 2, settle: SETTLE });
    const [worker, controller, reason] = [new Worker(), new AbortController(), new Error("stop")];
    const call = client.runShards(t.name, worker.work, { signal: controller.signal });
    const rejected = assert.rejects(call, (error) => error === reason && worker.stopped.length === 2);
    await worker.until(2);
    const seen: string[] = [];
    for await (const event of client.watch(t.name, { current: true })) {
      if (event.kind === "current") controller.abort(reason);
      if (event.kind === "granted" || event.kind === "ended") seen.push(event.kind);
      if (event.kind === "ended") break;
    }
    await rejected;
    assert.deepEqual(seen, ["granted", "ended"]);
    await using next = await client.lock(`${t.name}/0`);
    assert.equal(next.previousResult?.outcome, "interrupted");
  });

  test("the loss of another lock, as the reason of the signal, ends runShards and lead", async (t) => {
    await using client = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 1, settle: SETTLE });
    const { name, token, signal } = await client.lock(`${t.name} outer`);
    await using blocker = await client.lock(`${t.name} election`);
    const worker = new Worker();
    const calls = [
      client.runShards(t.name, worker.work, { signal }),
      client.lead(blocker.name, worker.work, { signal }),
    ];
    const rejected = Promise.all(calls.map((call) => assert.rejects(call, LockLostError)));
    await worker.until(1);
    await client.breakLock(name, token, { now: true });
    await rejected;
  });

  test("a moving shard stays held until its function has ended", async (t) => {
    const client = new Client({ ttl: TTL });
    await client.setPool(t.name, { items: ["old"], settle: SETTLE });
    let observed: unknown[] = [];
    await client.runShards(t.name, async (shard) => {
      if (shard.item !== "old") return;
      await Promise.all([once(shard.signal, "abort"), client.setPool(t.name, { items: ["new"], settle: SETTLE })]);
      const { validity } = await client.checkToken(shard.name, shard.token);
      observed = [shard.signal.reason.name, shard.held, validity];
      void client.shutdown();
    });
    assert.deepEqual(observed, ["MovedError", true, "valid"]);
  });

  test("close keeps a shard until its function has ended", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 1, settle: SETTLE });
    let validity: string | undefined;
    let closed: Promise<void> | undefined;
    const call = client.runShards(t.name, async ({ name, token, signal }) => {
      const aborted = once(signal, "abort");
      closed = client.close();
      await aborted;
      ({ validity } = await other.checkToken(name, token));
    });
    await assert.rejects(call, { code: "closed" });
    await closed;
    assert.equal(validity, "valid");
    await using _ = await other.lock(`${t.name}/0`);
  });

  test("a function can await the shutdown", async (t) => {
    const client = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 1, settle: SETTLE });
    let isDrained = false;
    await client.runShards(t.name, async () => {
      isDrained = await client.shutdown({ timeout: Infinity });
    });
    assert(isDrained);
  });

  test("a failure is reported, and the shard starts again", async (t) => {
    const client = new Client({ ttl: TTL });
    await client.setPool(t.name, { items: ["a"], settle: SETTLE });
    const warning = nextWarning("LOCKD_SHARD_FAILED", t.name);
    await client.runShards(t.name, ({ previousResult }) => {
      if (previousResult?.outcome !== "failed") throw new Error("disk\nfull");
      void client.shutdown();
    });
    assert.equal(await warning, `the function of the shard ${t.name}/a failed: disk full`);
  });

  test("atMost limits each shard", async (t) => {
    const client = new Client({ ttl: TTL });
    await client.setPool(t.name, { count: 1, settle: SETTLE });
    const call = client.runShards(t.name, new Worker().work, { atMost: 100 });
    await nextWarning("LOCKD_TIME_LIMIT", `${t.name}/0`);
    await client.shutdown();
    await call;
  });
});
