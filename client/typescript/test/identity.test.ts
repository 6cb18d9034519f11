// Tests for the identity, the program name, and the details of holders and breaks.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { Client, LockBrokenError } from "lockd";
import { mayBeContainer, resolveIdentity } from "../src/identity.js";
import { encode } from "../src/msgpack.js";
import { readClientInfo } from "../src/views.js";

const IMPORT = `import(${JSON.stringify(new URL("../src/identity.js", import.meta.url))})`;
const PRINT_PROGRAM = `void ${IMPORT}.then((m) => console.log(m.resolveProgram()))`;

test("the default identity has a suffix if the PID may be shared", () => {
  assert.equal(mayBeContainer("linux", 7, "pid:[4026531836]"), false);
  assert.equal(mayBeContainer("linux", 1, "pid:[4026531836]"), true);
  assert.equal(mayBeContainer("linux", 7, "pid:[4026532001]"), true);
  assert.equal(mayBeContainer("linux", 7, undefined), true);
  assert.equal(mayBeContainer("darwin", 7, undefined), false);
});

test("processes with the same host name and PID 1 have different identities", () => {
  const code = `Object.defineProperty(process, "pid", { value: 1 });
    ${IMPORT}.then((m) => console.log(m.resolveIdentity()))`;
  const identity = () => execFileSync(process.execPath, ["-e", code], { encoding: "utf8" });
  assert.match(identity(), /:1-[\da-f]{6}\n$/);
  assert.notEqual(identity(), identity());
});

test("a worker thread has the defaults of its process", async () => {
  const reply = `require("node:worker_threads").parentPort.postMessage([m.resolveIdentity(), m.resolveProgram()])`;
  const worker = new Worker(`${IMPORT}.then((m) => ${reply})`, { eval: true, argv: ["/secret"] });
  assert.deepEqual(await once(worker, "message"), [[resolveIdentity(undefined), "identity.test.js"]]);
});

test("the program never contains code or arguments", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "lockd-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const script = join(directory, "nightly.js");
  writeFileSync(script, PRINT_PROGRAM);
  const program = (...args: string[]) =>
    execFileSync(process.execPath, [...args, "/secret"], { input: PRINT_PROGRAM, encoding: "utf8" })
      .trim()
      .split("\n")
      .at(0);
  assert.equal(program(script), "nightly.js");
  assert.equal(program(script, "-e"), "nightly.js");
  const url = JSON.stringify(`data:text/javascript,${encodeURIComponent(PRINT_PROGRAM)}`);
  const inWorker = `new (require("node:worker_threads").Worker)(new URL(${url}), { argv: ["/secret"], execArgv: [] })`;
  for (const args of [
    ["-e", PRINT_PROGRAM],
    ["-p", PRINT_PROGRAM],
    [`--eval=${PRINT_PROGRAM}`],
    ["-"],
    ["-e", inWorker],
  ])
    assert.equal(program(...args), basename(process.execPath), args[0]);
});

test("waiters and leaders have a program, and liveness only on request", async (t) => {
  await using client = new Client({ program: "billing" });
  await using lease = await client.lease(t.name, { ttl: 600_000 });
  await new Promise((onQueued) => client.lock(t.name, { onQueued }).catch(() => {}));
  const [plain, detailed] = [await client.get(t.name), await client.get(t.name, { liveness: true })];
  assert.deepEqual(Object.keys(plain?.waiters[0] ?? {}), [
    "identity",
    "host",
    "pid",
    "program",
    "mode",
    "since",
    "value",
  ]);
  assert.equal(detailed?.waiters[0]?.liveness?.state, "connected");
  assert.equal((await client.leader(t.name, { liveness: true }))?.liveness?.state, "lease");
  for await (const leader of client.observe(t.name)) {
    assert.deepEqual([leader?.token, leader?.program], [lease.token, "billing"]);
    break;
  }
});

test("an invalid trace context has no trace ID", () => {
  for (const trace of [Buffer.from("short"), Buffer.alloc(25)])
    assert.deepEqual(readClientInfo(encode(["me", "web", 1, trace])), { identity: "me", host: "web", pid: 1 });
});

test("the message of a break names the operator's account", () => {
  assert.equal(new LockBrokenError("a", "alice", "stuck").message, 'hold of "a" broken by alice: stuck');
  assert.match(new LockBrokenError("a", "alice", "stuck", "ops").message, /alice \(authenticated as ops\): stuck$/);
});
