// Tests for processes that end while they hold locks. typescript_test.go starts the node.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { Client } from "../src/client.js";
import { finalReleases } from "../src/final-releases.js";
import type { OpenLock } from "../src/open-locks.js";
import { LOST, releaseOptionList } from "../src/option-list.js";
import type { Outcome } from "../src/result.js";

const TTL = 600_000;

/** Runs the body of an async function in a new process, and returns its exit code or signal. */
function run(name: string, body: string): Promise<{ status: unknown; stderr: string }> {
  const program = `const { Client, runOnce } = require("lockd"), name = process.argv[1];
    const client = new Client({ ttl: ${TTL} });
    (async () => { ${body} })();`;
  const options = { cwd: new URL(".", import.meta.url), timeout: 120_000 };
  return new Promise((resolve) =>
    execFile(process.execPath, ["-e", program, name], options, (error, _, stderr) =>
      resolve({ status: error?.code ?? error?.signal ?? 0, stderr }),
    ),
  );
}

const programs: Record<string, [body: string, status: number | string, outcome: Outcome | undefined]> = {
  "an uncaught exception": ["await client.lock(name); throw new Error('crash');", 1, "interrupted"],
  "an exit with a result": ["(await client.lock(name)).setResult({ outcome: 'failed' }); process.exit();", 0, "failed"],
  "an exit in a job": ["await runOnce(name, { atLeast: 0 }, () => process.exit())();", 0, "interrupted"],
  "an exit that a listener repeats": [
    "(await client.lock(name)).signal.onabort = () => process.exit(3); process.exit();",
    0,
    undefined,
  ],
  "an exit whose listener kills the process": [
    "(await client.lock(name)).signal.onabort = () => process.kill(process.pid); process.exit();",
    0,
    undefined,
  ],
  "an exit with a queued request for the same lock": [
    `await client.lock(name); await client.lease(name, { ttl: ${TTL}, onQueued: () => process.exit(2) });`,
    2,
    "interrupted",
  ],
  "an exit right after a write to the TLS socket": [
    "await client.lock(name); client.get(name); process.nextTick(() => process.exit(2));",
    2,
    "interrupted",
  ],
  "an exit with many clients": [
    `for (let i = 0; i < 12; i++) await new Client({ ttl: ${TTL} }).lock(name, { shared: true }); process.exit();`,
    0,
    undefined,
  ],
  "a kill after a close": [
    "await client.withLock(name, async () => { await client.close(); process.kill(process.pid, 'SIGKILL'); });",
    "SIGKILL",
    "interrupted",
  ],
};

for (const [name, [body, expected, outcome]] of Object.entries(programs)) {
  test(`${name} frees the lock`, async (t) => {
    const { status, stderr } = await run(t.name, body);
    assert.equal(status, expected, stderr);
    assert.doesNotMatch(stderr, /MaxListeners/);
    await using client = new Client({ ttl: TTL });
    await using next = await client.lock(t.name, { wait: "20s" });
    assert.deepEqual([next.previous.how === "expired", next.previousResult?.outcome], [false, outcome]);
  });
}

test("an exit lets listeners stop child processes", async (t) => {
  // The children share stderr, so the result includes the output of one that survives.
  const body = `const { signal } = await client.lock(name), { spawn } = require("node:child_process");
    const args = ["-e", "setTimeout(() => console.error('survived'), 30_000)"];
    spawn(process.execPath, args, { stdio: "inherit", signal }).on("error", () => {});
    const { pid } = spawn(process.execPath, args, { stdio: "inherit" });
    signal.onabort = () => process.kill(pid);
    process.exit();`;
  const { status, stderr } = await run(t.name, body);
  assert.deepEqual([status, stderr.includes("survived")], [0, false], stderr);
});

test("a closed client removes the exit listener", async (t) => {
  const before = process.listenerCount("exit");
  const client = new Client({ ttl: TTL });
  assert.equal(await client.withLock(t.name, () => process.listenerCount("exit")), before + 1);
  await client.close();
  assert.equal(process.listenerCount("exit"), before);
});

const DELAYED: OpenLock = {
  id: 1,
  name: "a",
  names: ["a"],
  token: 1,
  held: true,
  hasLockDelay: true,
  isOverLimit: false,
  result: undefined,
  isInBlock: true,
  isReleased: false,
};

test("the finished level of a re-entered hold does not skip the lock-delay", () => {
  const inner: OpenLock = { ...DELAYED, isInBlock: false, isReleased: true, result: { outcome: "succeeded" } };
  const release = ["a", 1, [...releaseOptionList({ outcome: "interrupted" }), ...LOST]];
  assert.deepEqual(finalReleases([DELAYED, inner], false), [[release, release], null]);
});

test("the session ends as lost if the holds with a lock-delay do not fit in the request", () => {
  const locks = Array.from({ length: 257 }, (_, token) => ({ ...DELAYED, token }));
  const [, options] = finalReleases(locks, false);
  assert.equal(options, LOST);
});

test("an exit after the time limit ends the hold as expired", async (t) => {
  const body = `const lock = await client.lock(name, { atMost: "2m" }), now = performance.now.bind(performance);
    lock.setResult({ outcome: "succeeded" });
    performance.now = () => now() + 120_000;
    process.exit(Number(lock.held));`;
  assert.equal((await run(t.name, body)).status, 0);
  await using client = new Client({ ttl: TTL });
  await using next = await client.lock(t.name, { wait: "1m" });
  assert.deepEqual([next.previous.how, next.previousResult?.outcome], ["expired", "interrupted"]);
});
