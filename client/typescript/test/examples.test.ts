import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Client } from "lockd";

function path(example: string): string {
  return fileURLToPath(new URL(`../../../examples/${example}/main.js`, import.meta.url));
}

async function run(example: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [path(example), ...args], { timeout: 120_000 })).stdout;
}

/** Starts an example that runs until it is stopped. */
function start(example: string, ...args: string[]) {
  return startNode(path(example), ...args);
}

function startNode(...args: string[]) {
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"], timeout: 120_000 });
  const exited = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const stop = async (): Promise<unknown> => {
    child.kill();
    return (await exited)[0];
  };
  return {
    stop,
    line: async () => String((await lines.next()).value),
    [Symbol.asyncDispose]: async () => void (await stop()),
  };
}

test("mutex", async () => {
  assert.match(await run("mutex"), /^holding orders\/settle with token (\d+)\nsettled the orders with token \1\n$/);
});

test("semaphore", async () => {
  await using client = new Client({ ttl: 120_000 });
  await client.lock("licenses/render", { slots: 3, count: 2 });
  assert.equal(await run("semaphore"), "rendering with license 2\n");
});

test("lease", async () => {
  const ref = await run("lease", "begin");
  assert.match(await run("lease", "finish", ref), /^finishing with token \d+/);
  await assert.rejects(run("lease", "finish", ref), /the lease has ended/);
});

test("fencing", async () => {
  assert.match(await run("fencing"), /accepted\n.*accepted\n.*rejected\n.*stale\n$/);
});

test("elect", async () => {
  await using a = start("elect", "a");
  assert.match(await a.line(), /^a is the leader/);
  await using b = start("elect", "b");
  assert.equal(await a.stop(), 0);
  assert.match(await b.line(), /^b is the leader/);
});

test("watch", async () => {
  await using client = new Client({ ttl: 120_000, identity: "worker" });
  const lock = await client.lock("jobs/a");
  await using watch = start("watch");
  assert.equal(await watch.line(), "worker is running jobs/a");
  assert.equal(await watch.line(), "1 jobs running");
  await lock.release();
  assert.equal(await watch.line(), "jobs/a released; 0 jobs running");
});

/** Returns the arguments with which Node.js runs the first block of the README that matches. */
function readmeProgram(block: RegExp): string[] {
  const entry = import.meta.resolve("lockd");
  const program = block.exec(readFileSync(new URL("../README.md", entry), "utf8"))?.[1];
  assert(program, "the README has no such program");
  return ["--input-type=module", "--eval", program.replace('"lockd"', JSON.stringify(entry))];
}

test("the first example in the README runs as printed", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, readmeProgram(/```[jt]s\n([^`]*)```/));
  assert.match(stdout, /^working with token \d+\n$/);
});

test("the election in the README resigns on SIGTERM", async () => {
  await using client = new Client({ ttl: 120_000 });
  await using leader = startNode(...readmeProgram(/```js\n(import [^`]*SIGTERM[^`]*)```/));
  assert.match(await leader.line(), /^working with token/);
  assert.equal(await leader.stop(), 0);
  assert.equal(await client.leader("scheduler"), undefined);
});
