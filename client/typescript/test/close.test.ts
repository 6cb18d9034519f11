// Tests for closing a client while work runs under its locks. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { ignore, Scope } from "../src/abort.js";
import { Acquisition } from "../src/acquire.js";
import { Client } from "../src/client.js";
import { resolveConfig } from "../src/config.js";
import { Context } from "../src/context.js";
import type { Lock } from "../src/lock.js";
import { afterMicrotasks } from "../src/real-time.js";
import { currentLock, runOnce } from "../src/run-once.js";
import { Type } from "../src/wire.js";

const TTL = 600_000;

type Runner = (client: Client, name: string, work: (lock: Lock) => Promise<void>) => Promise<unknown>;

const runners: Record<string, Runner> = {
  withLock: (client, name, work) => client.withLock(name, work),
  runOnce: (client, name, work) => runOnce(name, { atLeast: 0, timeout: TTL, client }, () => work(currentLock()))(),
  async campaign(client, name, work) {
    for await (const lock of client.campaign(name)) await work(lock);
  },
};

/** Starts work under a lock. The result finishes the work and waits for `withLock`. */
async function startWork(client: Client, name: string): Promise<() => Promise<void>> {
  const [started, finish] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const running = client.withLock(name, () => {
    started.resolve();
    return finish.promise;
  });
  await Promise.race([started.promise, running]);
  return () => {
    finish.resolve();
    return running.catch(ignore);
  };
}

// The tests are concurrent because each of them waits for close to give up on the work.
describe("close", { concurrency: true }, () => {
  for (const [name, run] of Object.entries(runners)) {
    for (const broken of [false, true]) {
      test(`keeps a ${broken ? "broken " : ""}lock until the work of ${name} has finished`, async (t) => {
        await using other = new Client({ ttl: TTL });
        const client = new Client({ ttl: TTL });
        const running = run(client, t.name, async ({ signal, token }) => {
          if (broken) await Promise.all([once(signal, "abort"), other.breakLock(t.name, token)]);
          await client.close();
          assert.equal(await other.tryLock(t.name), undefined);
        });
        await assert.rejects(running, { code: /closed|broken/ });
        await other.lock(t.name, { wait: TTL / 10 });
      });
    }
  }

  test("signals a handle, and keeps its lock until the release", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const [first, last] = [await client.lock(t.name), await client.lock(`${t.name}/last`)];
    await client.close();
    for (const lock of [first, last]) {
      assert.equal(lock.signal.reason.code, "closed");
      assert.equal(await other.tryLock(lock.name), undefined);
      await lock.release();
      await other.withLock(lock.name, ignore, { wait: 0 });
    }
  });

  test("finishes the pending releases while a handle is open", async (t) => {
    const client = new Client({ ttl: TTL });
    await using _ = await client.lock(`${t.name}/open`);
    const lock = await client.lock(t.name);
    let isReleased = false;
    void lock.release().then(() => {
      isReleased = true;
    });
    await client.close();
    assert(isReleased);
  });

  test("warns once of open handles", async (t) => {
    const warn = t.mock.method(process, "emitWarning");
    const client = new Client({ ttl: TTL });
    await using _ = await client.lock(t.name);
    await client.close();
    await client.close();
    const warnings = warn.mock.calls.filter((call) => String(call.arguments[0]).includes(`still held: ${t.name}`));
    assert.equal(warnings.length, 1);
  });

  for (const how of ["close", "shutdown", "close in a block"]) {
    test(`does not let a proxy end the session after ${how}`, async (t) => {
      const context = new Context(resolveConfig({ ttl: TTL }));
      await using lock = await new Acquisition(context, t.name, {}).lock();
      const [connection = assert.fail()] = context.transport.connections;
      const send = t.mock.method(connection, "send");
      const expired = new Scope(AbortSignal.abort());
      if (how === "close in a block") lock.startBlock();
      if (how === "shutdown") await context.lifecycle.shutdown(expired);
      await context.close();
      await context.close();
      const requests = send.mock.calls.filter((call) => call.arguments[0] === Type.CloseOnDisconnect);
      assert.deepEqual(
        requests.map((call) => call.arguments[1].slice(5)),
        [[connection.origin]],
      );
      assert.match(connection.origin, /^127\.0\.0\.1:\d+$/);
      if (how === "close in a block") await lock.endBlock(undefined);
    });
  }

  test("waits for the release if it is called again after the work", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const finish = await startWork(client, t.name);
    await client.close();
    // The test stays in one turn of the event loop, in which no response can arrive.
    const finished = finish();
    await afterMicrotasks();
    let closed = false;
    const closing = client.close().then(() => {
      closed = true;
    });
    for (let i = 0; i < 100; i++) await afterMicrotasks();
    assert(!closed);
    await Promise.all([closing, finished]);
    assert(await other.tryLock(t.name));
  });

  test("releases the lock of finished work while other work runs", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const finish = await startWork(client, t.name);
    t.after(await startWork(client, `${t.name}/slow`));
    await client.close();
    await finish();
    await other.lock(t.name, { wait: "20s" });
    assert.equal(await other.tryLock(`${t.name}/slow`), undefined);
  });

  test("cancels waits while work runs", async (t) => {
    const client = new Client({ ttl: TTL });
    await using other = new Client({ ttl: TTL });
    const lock = await other.lock(t.name);
    t.after(await startWork(client, `${t.name}/work`));
    const [first, second] = [Promise.withResolvers<number>(), Promise.withResolvers<number>()];
    const rejected = [
      client.lease(t.name, { ttl: TTL, onQueued: first.resolve }),
      client.lock(t.name, { atLeast: TTL, onQueued: second.resolve }),
    ].map((wait) => assert.rejects(wait, { code: "closed" }));
    await Promise.all([first.promise, second.promise]);
    await Promise.all([client.close(), ...rejected]);
    await lock.release();
    await other.lock(t.name, { wait: "20s" });
  });

  const outage = `const socket = sockets.at(-1);
    net.connect = tls.connect = () => new net.Socket().destroy(new Error("unreachable"));
    await new Promise((resolve) => socket.destroy().on("close", () => setTimeout(resolve, 10)));`;
  const situations = {
    "an abandoned watch": ["", ""],
    "an outage": [outage, ""],
    "a release during an outage": [outage, "lock.release().catch(() => {});"],
  };
  for (const [name, [before, after]] of Object.entries(situations)) {
    test(`lets the process exit despite endless work and ${name}`, async (t) => {
      const program = `const net = require("net"), tls = require("tls"), sockets = [], { connect } = tls;
        tls.connect = (options) => sockets[sockets.push(connect(options)) - 1];
        const client = new (require("lockd").Client)({ ttl: ${TTL}, timeout: ${after ? 3000 : TTL} });
        client.watch("a", { current: true }).next().then(() => client.withLock(process.argv[1], async (lock) => {
          ${before}
          await client.close();
          ${after}
          console.log("closed");
          await new Promise(() => {});
        }));`;
      const options = { cwd: new URL(".", import.meta.url), timeout: 30_000 };
      assert.equal((await promisify(execFile)(process.execPath, ["-e", program, t.name], options)).stdout, "closed\n");
    });
  }
});
