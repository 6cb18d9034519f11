// Tests for lockd/testing. The environment selects a node with TLS, which stands for the
// developer's real cluster. integrations/nodejs has the tests with Jest and Vitest.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client, currentLock, LockLostError, MissedError, runOnce } from "lockd";
import { ContextSelector } from "../src/testing-hook.js";
import { YEARLY } from "./schedules.js";

// As in an application, these exist before lockd/testing is imported.
const early = new Client();
const configured = new Client(process.env.LOCKD_ENDPOINTS, { caFile: process.env.LOCKD_CACERT });
const hourly = runOnce("hourly", { atLeast: "1h" }, () => "ran");
const { startNode } = await import("lockd/testing");
const late = new Client();

const ORIGINAL_ENV = { ...process.env };
/** With these options, a test that waits for a TTL or a timeout does not finish. */
const PATIENT = { ttl: "10m", timeout: "1h" };
const untilLost = () => once(currentLock().signal, "abort");

/** Returns the arguments with which Node.js runs a program that can use Client and startNode. */
function program(source: string): string[] {
  const imports = `import { Client } from ${JSON.stringify(import.meta.resolve("lockd"))};`;
  const resolved = source.replace('"lockd/testing"', JSON.stringify(import.meta.resolve("lockd/testing")));
  return ["--input-type=module", "--eval", imports + resolved];
}

function run(source: string): string {
  return execFileSync(process.execPath, program(source), { encoding: "utf8", stdio: "pipe", timeout: 120_000 });
}

function setVariable(t: TestContext, name: string, value: string): void {
  process.env[name] = value;
  t.after(() => Object.assign(process.env, ORIGINAL_ENV));
}

/** Selects a shell script as the executable, and returns the script's path. */
function useScript(t: TestContext, script: string): string {
  const directory = mkdtempSync(join(tmpdir(), "lockd-testing-"));
  t.after(() => rmSync(directory, { recursive: true, maxRetries: 3 })); // A spare may be starting.
  const path = join(directory, "lockd");
  writeFileSync(path, `#!/bin/sh\n${script}\n`, { mode: 0o700 });
  setVariable(t, "LOCKD_BINARY", path);
  return path;
}

for (const round of [1, 2]) {
  test(`every default client reaches a node without locks (${round})`, async (t) => {
    const node = await startNode(t);
    const created = new Client({ caFile: "/missing/ca.pem", credentialFile: "/missing/secret" });
    for (const [name, client] of Object.entries({ early, configured, late, created })) {
      const lock = await client.lock(name, { wait: 0 });
      assert.equal((await node.client.leader(name))?.token, lock.token);
    }
    await early.lease("lease", { ttl: "1h", wait: 0 });
    assert.deepEqual([await hourly(), await hourly()], ["ran", undefined]);
  });
}

test("after a test, its holds end, the environment is restored and default clients fail", async () => {
  const node = await startNode();
  const pinned = new Client(node.endpoint);
  const lock = await early.lock("a");
  assert.deepEqual([process.env.LOCKD_CACERT, process.env.LOCKD_HTTP], [undefined, node.endpoint]);
  await node.stop();
  await node[Symbol.asyncDispose]();
  assert.equal(lock.signal.reason.code, "closed");
  assert.deepEqual({ ...process.env }, ORIGINAL_ENV);
  for (const client of [early, configured, late, pinned, new Client()])
    await assert.rejects(client.get("a"), /no test node is running/);
  await assert.rejects(hourly(), /no test node is running/);
  await assert.rejects(node.client.get("a"), { code: "closed" });
  await assert.rejects(node.lose("a"), /the test node has stopped/);
});

test("a client with the default address is redirected, and one with another address is not", async (t) => {
  const node = await startNode(t);
  const selected = (endpoints: string) => new ContextSelector({ endpoints }).current.config.endpoints;
  for (const address of ["127.0.0.1:7400", "localhost", "tls://localhost:7400"])
    assert.deepEqual(selected(address), [node.endpoint]);
  assert.deepEqual(selected("127.0.0.1:1"), ["127.0.0.1:1"]);
});

test("a subprocess reaches the node while the test is blocked", async (t) => {
  const node = await startNode(t);
  await node.hold("a");
  const source = 'const c = new Client(); console.log((await c.leader("a")).identity); await c.close();';
  assert.equal(run(source), "lockd/testing\n");
});

test("with two nodes, only explicit endpoints work", async (t) => {
  const [a, b] = await Promise.all([startNode(t), startNode(t)]);
  const [pinned, unused] = [new Client(a.endpoint), new Client(a.endpoint)];
  const [lockA, lockB] = await Promise.all([pinned.lock("x"), b.client.lock("x")]);
  await a.lose("x");
  assert.deepEqual([lockA.held, lockB.held], [false, true]);
  await assert.rejects(early.get("x"), /several test nodes are running/);
  assert.throws(() => run("new Client()"), /pass-node.endpoint-to-the-subprocess/);
  await a.stop();
  assert.equal((await early.leader("x"))?.token, lockB.token);
  assert.equal(process.env.LOCKD_ENDPOINTS, b.endpoint);
  for (const client of [pinned, unused]) await assert.rejects(client.get("x"), { code: "closed" });
});

test("hold acquires a lock as another client", async (t) => {
  const node = await startNode(t);
  const other = await node.hold("hourly");
  await assert.rejects(hourly(), { name: "MissedError", holder: "lockd/testing" });
  await assert.rejects(node.hold("hourly"), { code: "not-acquired" });
  await other.release();
  assert.equal(await hourly(), "ran");
});

test("hold simulates a replica of a job with a schedule", async (t) => {
  const node = await startNode(t);
  const job = runOnce("a", { every: YEARLY, wait: 0 }, () => "ran");
  const plain = await node.hold("a");
  await assert.rejects(job(), MissedError);
  await plain.release();
  const replica = await node.hold("a", { every: YEARLY });
  replica.setResult({ outcome: "succeeded" });
  await replica.release();
  for (let i = 0; i < 2; i++) {
    assert.equal(await job(), undefined);
    await node.lose("a");
    assert.equal(await job(), "ran");
  }
});

describe("lose", () => {
  test("ends a lock before the next holder starts", async (t) => {
    const node = await startNode(t);
    const lock = await new Client(PATIENT).lock(["a", "b"]);
    const queued = new EventTarget();
    const next = node.hold("b", { wait: "1h", onQueued: () => queued.dispatchEvent(new Event("queued")) });
    const overlapped = next.then(() => lock.held);
    await once(queued, "queued");
    await node.lose("a");
    assert(lock.signal.reason instanceof LockLostError);
    assert.equal(await overlapped, false);
    assert.equal((await next).previous.how, "broken");
  });

  test("ends all shared holds except those of hold", async (t) => {
    const node = await startNode(t);
    const holds = await Promise.all([early, late].map((client) => client.lock("a", { shared: true })));
    holds.push(await node.hold("a", { shared: true }));
    await node.lose("a");
    assert.deepEqual(
      holds.map(({ held }) => held),
      [false, false, true],
    );
  });

  test("ends a lease, also after a takeover", async (t) => {
    const node = await startNode(t);
    const lease = await early.lease("a", { ttl: "1h" });
    await node.lose("a");
    assert(lease.signal.reason instanceof LockLostError);
    const taken = await late.takeLease((await early.lease("a", { ttl: "1h", wait: 0 })).ref, { ttl: "1h" });
    await node.lose("a");
    assert(taken.signal.reason instanceof LockLostError);
  });

  test("ends one leadership at a time", async (t) => {
    const node = await startNode(t);
    const reasons: string[] = [];
    const campaign = async () => {
      for await (const { signal } of early.campaign("a")) {
        await once(signal, "abort");
        if (reasons.push(signal.reason.code) === 2) return;
      }
    };
    await Promise.all([campaign(), node.lose("a").then(() => node.lose("a"))]);
    assert.deepEqual(reasons, ["broken", "broken"]);
  });

  test("waits for a runOnce job to start, and ends its minimum hold time", async (t) => {
    const node = await startNode(t);
    const job = t.mock.fn(untilLost);
    for (let i = 1; i <= 20; i++) {
      await Promise.all([node.lose("a"), assert.rejects(runOnce("a", { atLeast: "1h" }, job)(), LockLostError)]);
      assert.equal(job.mock.callCount(), i);
    }
  });

  test("lets a finished job run again", async (t) => {
    const node = await startNode(t);
    assert.deepEqual([await hourly(), await hourly()], ["ran", undefined]);
    await node.lose("hourly");
    assert.equal(await hourly(), "ran");
  });

  test("ends the lock of a subprocess", async (t) => {
    const node = await startNode(t);
    const source = `const c = new Client(); const { signal } = await c.lock("a");
      console.log("held");
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      await c.close();`;
    const child = spawn(process.execPath, program(source), { stdio: ["ignore", "pipe", "inherit"] });
    const exited = once(child, "exit");
    await Promise.race([once(child.stdout, "data"), exited]); // An earlier loss would make lock reject.
    await node.lose("a", { timeout: "2m" });
    assert.deepEqual(await exited, [0, null]);
  });

  test("explains why the lock is not held", async (t) => {
    const node = await startNode(t);
    const fails = (name: string, message: RegExp) =>
      assert.rejects(node.lose(name, { timeout: 1 }), { code: "not-held", message });
    await fails("a", /did not hold "a" within 1 ms \(no lock is in use\)/);
    await node.hold("a");
    await fails("a", /node.hold holds it/);
    await fails("b", /the locks in use are \["a"\]/);
    await early.withLock("c", () => {});
    await fails("b", /it has held \["c"\]/);
    await fails("c", /already ended/);
  });
});

describe("disconnect", () => {
  test("fails calls early, and a lock survives until reconnect", async (t) => {
    const node = await startNode(t);
    const client = new Client(PATIENT);
    const lock = await client.lock("a");
    node.disconnect();
    // The error lists every address that the client has discovered.
    const error = await client.get("a").catch((reason) => reason);
    assert.equal(error.code, "unavailable");
    assert.deepEqual([...new Set(error.message.match(/127\.0\.0\.1:\d+/g))], [node.endpoint]);
    await assert.rejects(new Client(PATIENT).lock("b"), { code: "unavailable" });
    await assert.rejects(hourly(), { code: "unavailable" });
    assert.throws(() => run('await new Client({ timeout: 100 }).get("a"); process.exit()'), /unavailable/);
    const waits = [client.lock("c"), client.lock("d", { wait: "1h" })];
    await assert.rejects(client.lock("e", { wait: 1 }), { code: "unavailable" });
    await node.hold("b");
    node.reconnect();
    assert((await Promise.all(waits)).every(({ held }) => held));
    assert.equal((await client.leader("a"))?.token, lock.token);
  });

  test("with lose, expires the session without waiting for its TTL", async (t) => {
    const node = await startNode(t);
    const client = new Client(PATIENT);
    const [other, lease] = [await client.lock("other"), await client.lease("lease", { ttl: "1h" })];
    const job = runOnce("a", { atLeast: 0, client }, () => {
      node.disconnect();
      return untilLost();
    });
    await Promise.all([assert.rejects(job(), { code: "lost" }), node.lose("a")]);
    assert.deepEqual([other.held, lease.held], [false, true]);
    await node.lose("lease");
    assert.equal(lease.signal.reason.code, "lost");
    await node.hold("a");
    await client.close();
  });

  test("with failAfter, leaves calls and holds to their own deadlines", async (t) => {
    const node = await startNode(t);
    const lock = await new Client({ ttl: "2s" }).lock("a");
    node.disconnect({ failAfter: Infinity });
    const call = new Client(PATIENT).get("b");
    await once(lock.signal, "abort");
    node.reconnect();
    assert.equal(await call, undefined);
  });
});

for (const order of ["before", "after"]) {
  test(`fake timers that are enabled ${order} the start have no effect`, async (t) => {
    if (order === "before") t.mock.timers.enable();
    const node = await startNode(t);
    if (order === "after") t.mock.timers.enable();
    const lock = await early.lock("a");
    t.mock.timers.tick(3_600_000);
    assert(lock.held);
    await assert.rejects(node.lose("b", { timeout: 20 }), { code: "not-held" });
    node.disconnect();
    await assert.rejects(hourly(), { code: "unavailable" });
    await node.lose("a");
    assert(!lock.held);
  });
}

test("invalid arguments are rejected", async (t) => {
  await assert.rejects(startNode((() => {}) as never), /context of a node:test or Vitest test/);
  const node = await startNode(t);
  await assert.rejects(node.hold("a", 5 as never), { code: "invalid" });
  await assert.rejects(node.lose(""), /lock name/);
  await assert.rejects(node.lose("a", { wait: 1 } as never), /unknown option 'wait'/);
  assert.throws(() => node.disconnect({ failAfter: "soon" }), /failAfter/);
});

describe("the lockd process", () => {
  const binary = JSON.stringify(ORIGINAL_ENV.LOCKD_BINARY);

  test("is found on the PATH", async (t) => {
    setVariable(t, "PATH", join(useScript(t, `exec ${binary} "$@"`), ".."));
    setVariable(t, "LOCKD_BINARY", "");
    await using node = await startNode();
    assert((await node.hold("a")).held);
  });

  test("has installation instructions if it is missing", async (t) => {
    setVariable(t, "LOCKD_BINARY", "/missing/lockd");
    await assert.rejects(startNode(t), /cannot find LOCKD_BINARY "\/missing\/lockd".*go install/);
    setVariable(t, "LOCKD_BINARY", "");
    setVariable(t, "PATH", "/missing");
    await assert.rejects(startNode(t), /cannot find lockd on the PATH.*go install/);
    assert.equal(process.env.LOCKD_ENDPOINTS, ORIGINAL_ENV.LOCKD_ENDPOINTS);
  });

  test("has its log in the error if it fails to start", async (t) => {
    useScript(t, "echo out of ports >&2; exit 1");
    await assert.rejects(startNode(t), /exited with code 1; its log:\nout of ports/);
  });

  test("stops if the test ends while it starts", async () => {
    const cleanups: (() => Promise<void>)[] = [];
    const started = startNode({ after: (cleanup) => cleanups.push(cleanup) });
    await Promise.all([assert.rejects(started, /the test has ended/), cleanups[0]?.()]);
    assert.deepEqual({ ...process.env }, ORIGINAL_ENV);
  });

  test("fails the test if it crashes", async (t) => {
    const script = useScript(t, `echo $$ >> "$0.pids"; exec ${binary} "$@"`);
    const node = await startNode();
    const pids = readFileSync(`${script}.pids`, "utf8").trim().split("\n").map(Number); // includes the spare
    for (const pid of pids) process.kill(pid, "SIGKILL");
    while (pids.some(isRunning)) await setImmediate();
    await assert.rejects(node.stop(), /the test node failed: .* exited with SIGKILL/);
  });

  for (const ending of ["", 'process.kill(process.pid, "SIGKILL")']) {
    test(`does not outlive a test process that ${ending ? "is killed" : "omits stop"}`, async (t) => {
      // Every node keeps the FIFO open, so its reader exits when all nodes have exited.
      const script = useScript(t, `exec ${binary} "$@" 3<> "$0.fifo"`);
      execFileSync("mkfifo", [`${script}.fifo`]);
      const reader = once(spawn("cat", [`${script}.fifo`], { stdio: "ignore", timeout: 120_000 }), "exit");
      const source = `const { startNode } = await import("lockd/testing");
        await startNode(); await startNode(); ${ending}`;
      const exited = once(spawn(process.execPath, program(source), { stdio: "inherit" }), "exit");
      assert.deepEqual(await exited, ending ? [null, "SIGKILL"] : [0, null]);
      assert.deepEqual(await reader, [0, null]);
    });
  }
});

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
