// Tests for requests that are made inside a block. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { getEventListeners, once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { ignore } from "../src/abort.js";
import { Client } from "../src/client.js";
import type { LockOptions } from "../src/lock-options.js";

const TTL = 600_000;
const ALREADY_HELD = { code: "already-held", kind: "invalid" };
const TIMEOUT = new DOMException("too late", "TimeoutError");

/** Starts a request, and awaits it only after it has been queued for some time. */
async function awaitLater<T>(request: (options: LockOptions) => Promise<T>): Promise<T> {
  const queued = Promise.withResolvers<number>();
  const pending = request({ onQueued: queued.resolve });
  await queued.promise;
  await setTimeout(100);
  return await pending;
}

describe("a request for the lock of the calling block fails", { concurrency: true }, () => {
  const rethrow = (error: unknown) => Promise.reject(error);
  const cases: Record<string, [outer: LockOptions, inner: (client: Client, name: string) => Promise<unknown>]> = {
    directly: [{}, (client, name) => client.lock(name)],
    "through catch": [{}, (client, name) => client.lock(name).catch(rethrow)],
    "through Promise.all": [{}, (client, name) => Promise.all([client.get(name), client.lock(name)])],
    "through another block": [{}, (client, name) => client.withLock(`${name}/b`, () => client.lock(name))],
    "if it is awaited later": [{}, (client, name) => awaitLater((options) => client.lock(name, options))],
    "as one of several names": [{}, (client, name) => client.lock([`${name}/b`, name])],
    "as a lease": [{}, (client, name) => client.lease(name, { ttl: TTL })],
    "as an election": [{}, (client, name) => client.lead(name, ignore)],
    "as a reader under a writer": [{}, (client, name) => client.lock(name, { shared: true })],
    "as a writer under a reader": [{ shared: true }, (client, name) => client.lock(name, { reentrant: true })],
    "with too many slots": [{ slots: 3, count: 2 }, (client, name) => client.lock(name, { slots: 3, count: 2 })],
  };
  for (const [name, [outer, inner]] of Object.entries(cases)) {
    test(name, async (t) => {
      await using client = new Client({ ttl: TTL });
      const name = `own/${t.name}`;
      await assert.rejects(
        client.withLock(name, () => inner(client, name), outer),
        ALREADY_HELD,
      );
      await client.withLock(name, ignore, outer);
    });
  }
});

describe("a nested request", { concurrency: true }, () => {
  test("fails for the lock of a parent lease", async (t) => {
    await using client = new Client({ ttl: TTL });
    await using parent = await client.lease(t.name, { ttl: TTL });
    await assert.rejects(client.lock(t.name, { parent }), ALREADY_HELD);
  });

  for (const reentrant of [false, true]) {
    test(`is queued if the block does not await it, with reentrant ${reentrant}`, async (t) => {
      await using client = new Client({ ttl: TTL });
      const { outer, inner } = await client.withLock(t.name, async (lock) => {
        const queued = Promise.withResolvers<number>();
        const inner = client.withLock(t.name, ({ token }) => token, { reentrant, onQueued: queued.resolve });
        await queued.promise;
        await setTimeout(100);
        return { outer: lock.token, inner };
      });
      assert((await inner) > outer);
    });
  }

  test("waits for a slot that another holder can free", async (t) => {
    await using client = new Client({ ttl: TTL });
    const other = await client.lock(t.name, { slots: 2 });
    const inner = () => client.withLock(t.name, () => "granted", { slots: 2, onQueued: () => other.release() });
    assert.equal(await client.withLock(t.name, inner, { slots: 2 }), "granted");
  });

  test("shares a lock with its block, unless a writer is waiting", async (t) => {
    await using client = new Client({ ttl: TTL });
    const read = <T>(work: () => T) => client.withLock(t.name, work, { shared: true });
    const { writer } = await read(async () => {
      await read(ignore);
      const queued = Promise.withResolvers<number>();
      const writer = client.withLock(t.name, ignore, { onQueued: queued.resolve });
      await queued.promise;
      await read(assert.fail).catch(({ code }) => assert.equal(code, "already-held"));
      return { writer };
    });
    await writer;
  });

  test("re-enters without a parent, and sets its value", async (t) => {
    await using client = new Client({ ttl: TTL });
    const enter = (options: LockOptions) =>
      client.withLock(t.name, ({ token }) => token, { ...options, reentrant: true });
    await client.withLock(t.name, async ({ token }) => {
      assert.equal(await enter({ value: "inner", onQueued: () => assert.fail("queued") }), token);
      assert.equal((await client.leader(t.name))?.value.toString(), "inner");
      assert.equal(await awaitLater(enter), token);
    });
    await client.withLock(t.name, ignore, { wait: 0 });
  });

  test("stops waiting at the deadline of its block", async (t) => {
    await using client = new Client({ ttl: TTL });
    await using blocker = await client.lock(`${t.name}/busy`);
    const stop = new AbortController();
    const inner = () => client.lock(blocker.name, { onQueued: () => stop.abort(TIMEOUT) });
    await assert.rejects(client.withLock(t.name, inner, { deadline: stop.signal }), {
      name: "TimeoutError",
      kind: "busy",
      message: `the deadline has passed: ${blocker.name}: the lock is in use`,
    });
  });

  test("signals its work at that deadline, and keeps the lock", async (t) => {
    await using client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const stop = new AbortController();
    const tryOutside = AsyncResource.bind((name: string) => other.tryLock(name));
    const inner = () =>
      client.withLock(
        `${t.name}/inner`,
        async (lock) => {
          await Promise.all([once(lock.signal, "abort"), stop.abort(TIMEOUT)]);
          assert(lock.held);
          assert.equal(await tryOutside(lock.name), undefined);
          throw lock.signal.reason;
        },
        { lockDelay: "1m" },
      );
    await assert.rejects(client.withLock(t.name, inner, { deadline: stop.signal }), (error) => error === TIMEOUT);
    await using next = await other.lock(`${t.name}/inner`, { wait: "30s" });
    assert.equal(next.previousResult?.outcome, "interrupted");
  });

  test("has that deadline behind a callback, and with several consumers", async (t) => {
    await using client = new Client({ ttl: TTL });
    await using blocker = await client.lock(`${t.name}/busy`);
    const stop = new AbortController();
    const inner = () =>
      new Promise((resolve, reject) =>
        setImmediate(() => {
          const request = client.lock(blocker.name, { wait: "30s", onQueued: () => stop.abort(TIMEOUT) });
          request.catch(ignore);
          request.then(resolve, reject);
        }),
      );
    await assert.rejects(client.withLock(t.name, inner, { deadline: stop.signal }), { name: "TimeoutError" });
  });
});

describe("a try for the lock of the calling block finds it busy", { concurrency: true }, () => {
  const cases: Record<string, [outer: LockOptions, inner: LockOptions]> = {
    exclusive: [{}, {}],
    "with a full semaphore": [{ slots: 1 }, { slots: 1 }],
    "if it cannot re-enter": [{ shared: true }, { reentrant: true }],
  };
  for (const [name, [outer, inner]] of Object.entries(cases)) {
    test(name, async (t) => {
      await using client = new Client({ ttl: TTL });
      const name = `try/${t.name}`;
      assert.equal(await client.withLock(name, () => client.tryLock(name, inner), outer), undefined);
    });
  }

  test("unless it has a parent", async (t) => {
    await using client = new Client({ ttl: TTL });
    await assert.rejects(
      client.withLock(t.name, (parent) => client.tryLock(t.name, { parent })),
      ALREADY_HELD,
    );
  });
});

describe("a deadline", { concurrency: true }, () => {
  test("ends with its block", async (t) => {
    await using client = new Client({ ttl: TTL });
    const blocker = await client.lock(`${t.name}/busy`);
    const stop = new AbortController();
    const [queued, entered] = [Promise.withResolvers<number>(), Promise.withResolvers<void>()];
    const waiting = () => client.withLock(blocker.name, ({ signal }) => signal.aborted, { onQueued: queued.resolve });
    const running = () =>
      client.withLock(`${t.name}/running`, async ({ signal }) => {
        await Promise.all([once(stop.signal, "abort"), entered.resolve()]);
        return signal.aborted;
      });
    const results = [Promise.withResolvers<unknown>(), Promise.withResolvers<unknown>()];
    const work = () => {
      const tasks = [waiting, running].map((task, i) =>
        task().then((value) => results[i]?.resolve(value), results[i]?.resolve),
      );
      return Promise.race([...tasks, Promise.all([queued.promise, entered.promise]).then(() => setTimeout(100))]);
    };
    await client.withLock(t.name, work, { deadline: stop.signal });
    stop.abort(TIMEOUT);
    await blocker.release();
    assert.deepEqual(await Promise.all(results.map(({ promise }) => promise)), [false, false]);
  });

  test("that has passed does not limit a call after its block", async (t) => {
    await using client = new Client({ ttl: TTL });
    const stop = new AbortController();
    const ended = Promise.withResolvers<void>();
    const work = () => {
      stop.abort(TIMEOUT);
      return { later: ended.promise.then(() => client.withLock(t.name, ({ signal }) => signal.aborted)) };
    };
    const { later } = await client.withLock(t.name, work, { deadline: stop.signal });
    ended.resolve();
    assert.equal(await later, false);
  });

  test("reaches a running block that is awaited after its grant", async (t) => {
    await using client = new Client({ ttl: TTL });
    const stop = new AbortController();
    const work = async () => {
      const entered = Promise.withResolvers<void>();
      const inner = client.withLock(`${t.name}/inner`, async ({ signal }) => {
        await Promise.all([once(signal, "abort"), entered.resolve()]);
        return signal.reason;
      });
      await entered.promise;
      stop.abort(TIMEOUT);
      return await inner;
    };
    assert.equal(await client.withLock(t.name, work, { deadline: stop.signal }), TIMEOUT);
  });

  test("aborts the signal of its own handle, but not of a nested one", async (t) => {
    await using client = new Client({ ttl: TTL });
    const stop = new AbortController();
    await using own = await client.lock(`${t.name}/own`, { deadline: stop.signal });
    const work = async () => {
      await using nested = await client.lock(`${t.name}/nested`);
      stop.abort(TIMEOUT);
      assert.deepEqual([own.signal.reason, own.held, nested.signal.aborted], [TIMEOUT, true, false]);
    };
    await client.withLock(t.name, work, { deadline: stop.signal });
  });
});

test("the signal of a block affects neither its work nor nested requests", async (t) => {
  await using client = new Client({ ttl: TTL });
  const stop = new AbortController();
  await client.withLock(
    t.name,
    async (lock) => {
      stop.abort();
      await client.withLock(`${t.name}/inner`, ({ signal }) => assert(!signal.aborted && !lock.signal.aborted));
    },
    { signal: stop.signal },
  );
});

test("a waiting request rejects with the very reason of its signal, which gets a kind", async (t) => {
  await using client = new Client({ ttl: TTL });
  await using blocker = await client.lock(t.name);
  const stop = new AbortController();
  const reason = new DOMException("too late", "TimeoutError");
  const request = client.lock(blocker.name, { signal: stop.signal, onQueued: () => stop.abort(reason) });
  await assert.rejects(request, (error) => error === reason);
  await assert.rejects(request, { kind: "busy" });
});

test("the signal of an acquisition does not abort a handle", async (t) => {
  await using client = new Client({ ttl: TTL });
  const stop = new AbortController();
  await using lock = await client.lock(t.name, { signal: stop.signal });
  stop.abort();
  assert(!lock.signal.aborted);
});

test("blocks share one listener on their signal, and remove it", async (t) => {
  await using client = new Client({ ttl: TTL });
  const { signal } = new AbortController();
  const count = () => getEventListeners(signal, "abort").length;
  const call = () =>
    client.withLock(t.name, () => client.withLock(`${t.name}/inner`, count), { deadline: signal, shared: true });
  assert.deepEqual(await Promise.all(Array.from({ length: 20 }, call)), Array(20).fill(1));
  assert.equal(count(), 0);
});

test("a nested request fails as soon as it is queued", async (t) => {
  await using client = new Client({ ttl: TTL });
  await client.withLock(t.name, async () => {
    const stop = new AbortController();
    const onQueued = () => void setImmediate(() => stop.abort(TIMEOUT));
    await assert.rejects(async () => await client.lock(t.name, { signal: stop.signal, onQueued }), ALREADY_HELD);
  });
});
