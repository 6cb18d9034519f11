import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { resolveConfig } from "../src/config.js";
import { parseRef } from "../src/lease.js";
import { decode, Encoder, encode } from "../src/msgpack.js";
import { appendFrame, FOREVER, MessageReader } from "../src/wire.js";

// The tests run in client/typescript.
const examples = readFileSync("../messages.md", "utf8").matchAll(/^```\r?\n([\da-f]{8} +length.*?)^```/gms);
const frames = Array.from(examples, ([, lines = ""]) => Buffer.from(lines.replace(/ .*|\s/g, ""), "hex"));

function frame(fields: Buffer[]): Buffer {
  const output = new Encoder();
  appendFrame(output, 1, fields);
  return output.bytes();
}

/** Returns a reader that receives the next chunk whenever it needs one. */
function readerOf(chunks: Buffer[]): MessageReader {
  const remaining = chunks.values();
  const reader = new MessageReader(() => {
    const { value } = remaining.next();
    if (value) reader.push(value);
    else reader.end(new Error("end of the stream"));
  });
  return reader;
}

test("a reader without demand pauses its stream, and returns its messages before the error", async () => {
  const reader = new MessageReader(() => {});
  const first = reader.read();
  assert(reader.push(frame([])));
  await first;
  assert(!reader.push(frame([Buffer.from("last")])));
  reader.end(new Error("reset"));
  reader.end(new Error("closed"));
  assert.equal((await reader.read()).fields.bytes(0).toString(), "last");
  await assert.rejects(async () => reader.read(), /reset/);
});

test("example frames from the specification can be read one byte at a time", async () => {
  assert(frames.length > 30);
  const reader = readerOf(Array.from(Buffer.concat(frames), (byte) => Buffer.of(byte)));
  const types: number[] = [];
  for (const _ of frames) types.push((await reader.read()).type);
  await assert.rejects(async () => reader.read(), /end of the stream/);
  assert.deepEqual(
    types,
    frames.map((frame) => frame[4]),
  );
});

test("example bodies round-trip, and truncated bodies are rejected", () => {
  for (const body of frames.map((frame) => frame.subarray(5))) {
    const rounded = body.includes(encode(FOREVER));
    if (!rounded) assert.deepEqual(encode(decode(body)), body);
    for (let length = 0; length < body.length; length++)
      assert.throws(() => decode(body.subarray(0, length)), /truncated/);
  }
});

test("values round-trip at each width boundary", () => {
  for (const n of [0, 15, 16, 31, 32, 127, 128, 255, 256, 65535, 65536]) {
    const value = [n, n * 65536, Number.MAX_SAFE_INTEGER - n, "x".repeat(n), Buffer.alloc(n), Array(n).fill(true)];
    assert.deepEqual(decode(encode(value)), value);
  }
});

test("malformed input is rejected", async () => {
  for (const hex of ["ddffffffff", "c6ffffffff", "0000", "c1", `${"91".repeat(9)}00`])
    assert.throws(() => decode(Buffer.from(hex, "hex")), /msgpack/);
  await assert.rejects(async () => readerOf([Buffer.from("HTTP/1.1 400")]).read(), /not a lockd client port/);
});

test("settings are normalized and validated", () => {
  assert.deepEqual(resolveConfig({ endpoints: " a, b:1 ,::1,[::1]:2,\r\n" }).endpoints, [
    "a:7400",
    "b:1",
    "[::1]:7400",
    "[::1]:2",
  ]);
  assert.equal(resolveConfig({ credential: "\ufeffsecret\r\n" }).credentials.reload().credential.toString(), "secret");
  for (const endpoints of ["", "redis://a:1", "http://a:1/v1", "tcp://u:p@a:1", "a:0", "a:70000", "a:b"])
    assert.throws(() => resolveConfig({ endpoints }), /host:port/);
  assert.throws(() => resolveConfig({ ttl: 15 }), /invalid ttl 15: expected milliseconds/);
});

test("an IPv6 endpoint with a port needs brackets", () => {
  assert.throws(() => resolveConfig({ endpoints: "fd00::1:17400" }), /brackets, as in \[fd00::1\]:17400/);
  assert.throws(() => resolveConfig({ endpoints: "tcp://fd00::1:7400" }), /brackets, as in \[fd00::1\]:7400/);
  const { endpoints } = resolveConfig({ endpoints: "[fd00::1]:7400,[fd00::1:7400],fd00::1:23,fd00::7400" });
  assert.deepEqual(endpoints, ["[fd00::1]:7400", "[fd00::1:7400]:7400", "[fd00::1:23]:7400", "[fd00::7400]:7400"]);
});

test("LOCKD_CREDENTIAL_FILE may be UTF-8 or UTF-16, and the option overrides it", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "lockd-"));
  const file = join(directory, "credential");
  process.env.LOCKD_CREDENTIAL_FILE = file;
  t.after(() => {
    delete process.env.LOCKD_CREDENTIAL_FILE;
    rmSync(directory, { recursive: true });
  });
  assert.throws(() => resolveConfig({}), /LOCKD_CREDENTIAL_FILE: ENOENT/);
  assert.equal(resolveConfig({ credential: "given" }).credentials.reload().credential.toString(), "given");
  for (const encoding of ["utf8", "utf16le"] as const) {
    writeFileSync(file, "\ufeffsecret\r\n", encoding);
    assert.equal(resolveConfig({}).credentials.reload().credential.toString(), "secret");
  }
  writeFileSync(file, "\n");
  assert.throws(() => resolveConfig({}), /non-empty file/);
});

test("timers run while buffered messages are read, but not within a small batch", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const repeat = (size: number) => Array.from({ length: 100 }, () => frame([Buffer.alloc(size)]));
  async function timerRuns(chunks: Buffer[]): Promise<boolean> {
    let fired = false;
    setTimeout(() => (fired = true), 1);
    const reader = readerOf(chunks);
    for (let i = 0; i < 100; i++) {
      await reader.read();
      now++; // each message takes a millisecond
    }
    return fired;
  }
  assert(await timerRuns(repeat(10)));
  assert(await timerRuns([Buffer.concat(repeat(1000))]));
  assert(!(await timerRuns([Buffer.concat(repeat(10))])));
});

test("a reference may end with line breaks, but not contain them", () => {
  const ref = `${"0".repeat(32)}.7.a `;
  assert.equal(parseRef(`${ref}\r\n`)[0], "a ");
  assert.throws(() => parseRef(`${ref}${"\n".repeat(10_000_000)}b`), { code: "invalid" });
});
