// Tests for runOnce. integrations/schedulers tests it with a real scheduler.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import fs from "node:fs/promises";
import Module from "node:module";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { sleep } from "../src/abort.js";
import { Client } from "../src/client.js";
import { wireError } from "../src/errors.js";
import { currentLock, type RunOnceOptions, runOnce } from "../src/run-once.js";
import { mockClock } from "./mock-clock.js";

const HOUR: RunOnceOptions = { atLeast: "1h", timeout: "2m" };
const token = () => currentLock().token;

test("a second call is skipped", async () => {
  await using client = new Client();
  const job = runOnce("once/skip", HOUR, token);
  assert(await job());
  assert.equal(await client.get("once/skip"), undefined);
  assert.equal(await job(), undefined);
  assert.throws(currentLock, { code: "invalid" });
});

test("atLeast 0 only prevents overlap, and concurrent calls share the default client", async () => {
  const inner = runOnce("once/overlap", { atLeast: 0 }, token);
  const outer = runOnce("once/overlap", { atLeast: 0 }, async () => [await inner(), currentLock().held]);
  assert.deepEqual(await outer(), [undefined, true]);
  assert(await inner());
});

test("a failed run is not repeated, and neither its error nor a later call is a skip", async () => {
  await using client = new Client();
  await using busy = await client.lock("once/fail/busy");
  const job = runOnce("once/fail", { ...HOUR, client }, () => client.lock(busy.name, { wait: 0 }));
  await assert.rejects(job(), { name: "LockdError", code: "not-acquired" });
  await assert.rejects(job(), { name: "MissedError", message: /has failed/ });
});

test("other work under the lock is not a skip, but the run of the same period is", async (t) => {
  await using client = new Client();
  const job = runOnce(t.name, HOUR, () => runOnce(t.name, HOUR, token)());
  await client.withLock(t.name, () => assert.rejects(job(), { name: "MissedError", message: /other work/ }));
  assert.equal(await job(), undefined);
});

test("retryFailed repeats a job until it succeeds", async (t) => {
  const job = runOnce(t.name, { ...HOUR, retryFailed: true, expectEvery: "1d" }, (ok: boolean) => ok || assert.fail());
  await assert.rejects(job(false), assert.AssertionError);
  assert.deepEqual([await job(true), await job(true)], [true, undefined]);
});

/** Starts a run, and returns when a second call stands by. The default wait exceeds 2^31 ms. */
async function standBy(t: TestContext, options?: Partial<RunOnceOptions>) {
  const [other, client] = [new Client({ ttl: "10m" }), new Client({ ttl: "10m" })];
  t.after(() => Promise.all([other.close(), client.close()]));
  const holder = await other.lock(t.name, { atLeast: "1h", retryFailed: true });
  const call = runOnce(t.name, { ...HOUR, retryFailed: true, wait: "30d", client, ...options }, () => "ran")();
  while (!(await client.get(t.name))?.waiters.length);
  await client.withLock(`${t.name}/barrier`, () => {}); // Its response follows that of the standby.
  return { holder, call, client };
}

test("a standby outlasts the timeout, and runs after a failure", async (t) => {
  const { holder, call } = await standBy(t, { timeout: "1ms" });
  await sleep(2, undefined);
  await holder.release({ outcome: "failed" });
  assert.equal(await call, "ran");
});

test("a standby is skipped after a success", async (t) => {
  const { holder, call } = await standBy(t);
  await holder.release({ outcome: "succeeded" });
  assert.equal(await call, undefined);
});

test("a standby is skipped when its wait ends or its client shuts down", async (t) => {
  const { holder, call, client } = await standBy(t);
  assert.equal(await runOnce(t.name, { ...HOUR, retryFailed: true, wait: "10ms", client }, token)(), undefined);
  assert.deepEqual(await Promise.all([client.shutdown(), call]), [true, undefined]);
  await holder.release();
});

test("a standby undoes a grant that arrives after its wait", async (t) => {
  const advance = mockClock(t);
  const { holder, call, client } = await standBy(t, { wait: "1m" });
  advance(60_000);
  await holder.release({ outcome: "failed" });
  assert.equal(await call, undefined);
  await using next = await client.lock(t.name, { wait: 0 });
  assert.equal(next.previousResult?.outcome, "failed");
});

test("a decorated method keeps this and its arguments", async () => {
  class Service {
    readonly prefix = "synced";

    @runOnce((tenant: string) => `once/${tenant}`, HOUR)
    async sync(tenant: string): Promise<string | undefined> {
      return `${this.prefix} ${tenant} under ${currentLock().name}`;
    }
  }
  const service = new Service();
  assert.equal(await service.sync("a"), "synced a under once/a");
  assert.equal(await service.sync("a"), undefined);
  assert.equal(await service.sync("b"), "synced b under once/b");
  assert.deepEqual([service.sync.name, service.sync.length], ["sync", 1]);
});

test("an experimental decorator keeps the metadata of earlier decorators", async (t) => {
  const metadata = new Map<object, unknown>([[token, "0 3 * * *"]]);
  const api = {
    getOwnMetadataKeys: (target: object) => (metadata.has(target) ? ["schedule"] : []),
    getOwnMetadata: (_: unknown, target: object) => metadata.get(target),
    defineMetadata: (_: unknown, value: unknown, target: object) => metadata.set(target, value),
  };
  Object.assign(Reflect, api);
  t.after(() => Object.keys(api).map((key) => Reflect.deleteProperty(Reflect, key)));
  const { value } = runOnce("once/experimental", HOUR)({}, "token", { value: token });
  assert.equal(metadata.get(value), "0 3 * * *");
  assert(await value());
});

test("a loss aborts the signal and rejects the call", async () => {
  await using client = new Client();
  const job = runOnce("once/loss", HOUR, async () => {
    const { name, token, signal } = currentLock();
    await Promise.all([once(signal, "abort"), client.breakLock(name, token, { reason: "stuck", now: true })]);
  });
  await assert.rejects(job(), { code: "broken" });
});

test("an unresponsive cluster is an error", async (t) => {
  const server = createServer((socket) => socket.resume().on("error", () => {})).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await using client = new Client({ endpoints: `127.0.0.1:${(server.address() as AddressInfo).port}`, ttl: 1000 });
  await assert.rejects(runOnce("once/outage", { atLeast: "100ms", client }, token)(), {
    code: "unavailable",
    message: /within 50 ms/,
  });
});

test("the embargo after a restore is an error", async (t) => {
  t.mock.method(Client.prototype, "lock", () => Promise.reject(wireError(16)));
  await assert.rejects(runOnce("once/embargo", HOUR, token)(), { code: "unavailable", message: /restored/ });
});

test("a late grant does not start the job", async (t) => {
  await using client = new Client({ ttl: 600_000, timeout: 600_000 });
  const lock = await client.lock("once/late");
  const advance = mockClock(t);
  t.mock.method(client, "lock", async () => {
    advance(121_000);
    return lock;
  });
  await assert.rejects(runOnce("once/late", { ...HOUR, client }, token)(), { code: "unavailable" });
});

test("the default client lets the process exit", async () => {
  const entry = JSON.stringify(new URL("../src/run-once.js", import.meta.url));
  const program = `import { runOnce } from ${entry}; runOnce("once/exit", { atLeast: "1h" }, console.log)("ran");`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], {
    timeout: 120_000,
  });
  assert.equal(stdout, "ran\n");
});

/** Points LOCKD_CREDENTIAL_FILE at a file that does not exist yet. */
function useCredentialFile(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "lockd-"));
  process.env.LOCKD_CREDENTIAL_FILE = join(directory, "secret");
  t.after(() => {
    delete process.env.LOCKD_CREDENTIAL_FILE;
    rmSync(directory, { recursive: true });
  });
  return process.env.LOCKD_CREDENTIAL_FILE;
}

test("the default client never reads a file synchronously, and keeps its files between runs", async (t) => {
  const path = useCredentialFile(t);
  const job = runOnce("once/files", { atLeast: 0, timeout: "2m" }, token);
  await assert.rejects(job(), { code: "invalid", message: /LOCKD_CREDENTIAL_FILE: ENOENT/ });
  writeFileSync(path, "secret");

  // A synchronous read would bypass the stall, and the job would run.
  const stat = fs.stat;
  let stall = Promise.withResolvers<void>();
  t.mock.method(fs, "stat", (path: string) => stall.promise.then(() => stat(path)));
  t.after(() => stall.resolve());
  await assert.rejects(runOnce("once/files", { atLeast: "200ms" }, token)(), {
    code: "unavailable",
    message: /credential files/,
  });
  stall.resolve();
  assert(await job());

  stall = Promise.withResolvers<void>();
  rmSync(path);
  assert(await runOnce("once/kept", HOUR, token)());
});

test("only the first client searches for modules", async (t) => {
  await new Client().close();
  const load = t.mock.method(Module.prototype, "require");
  assert(await runOnce("once/modules", HOUR, token)());
  assert.deepEqual(
    load.mock.calls.map((call) => call.arguments[0]),
    [],
  );
});

test("the default client reads a pipe once", async () => {
  const entry = JSON.stringify(new URL("../src/run-once.js", import.meta.url));
  const program = `import { runOnce } from ${entry};
    const job = runOnce((i) => "once/pipe/" + i, { atLeast: 0, timeout: "2m" }, () => console.log("ran"));
    await Promise.all([job(1), job(2)]);
    await job(3);`;
  const script = 'echo secret | LOCKD_CREDENTIAL_FILE=/dev/stdin "$0" --input-type=module --eval "$1"';
  const { stdout } = await promisify(execFile)("sh", ["-c", script, process.execPath, program], { timeout: 120_000 });
  assert.equal(stdout, "ran\nran\nran\n");
});

test("invalid arguments are rejected when the job is wrapped", () => {
  const cases: [RegExp, ...unknown[]][] = [
    [/lock name/, "", HOUR, token],
    [/options/, "a", token, HOUR],
    [/every to be set/, "a", { ...HOUR, attempts: 1 }, token],
    [/atLeast/, "a", { atLeast: "31d" }, token],
    [/"50s" or "50ms"/, "a", { atLeast: 50 }, token],
    [/'at_least'/, "a", { at_least: 5 }, token],
    [/less than atLeast/, "a", { atLeast: "1s", timeout: "1s" }, token],
    [/positive atLeast/, "a", { atLeast: 0, retryFailed: true }, token],
    [/retryFailed as well/, "a", { ...HOUR, wait: "1m" }, token],
    [/wait.*"30s"/, "a", { ...HOUR, retryFailed: true, wait: 30 }, token],
    [/atMost/, "a", { ...HOUR, atMost: 0 }, token],
    [/expectEvery/, "a", { ...HOUR, expectEvery: "367d" }, token],
    [/client/, "a", { ...HOUR, client: "n1:7400" }, token],
    [/a function/, "a", HOUR, undefined],
    [/generator/, "a", HOUR, async function* () {}],
  ];
  for (const [message, ...args] of cases) {
    assert.throws(() => Reflect.apply(runOnce, undefined, args), { code: "invalid", message });
  }
  // A scheduler calls the decorator if the job is omitted.
  assert.throws(() => Reflect.apply(runOnce("a", HOUR), undefined, [new Date()]), /only decorate a method/);
});
