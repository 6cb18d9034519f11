// Tests for the renewal of certificates and credentials. typescript_test.go starts a node that
// verifies client certificates, and issues the certificates.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { on, once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import fs from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Client } from "../src/client.js";
import { type ClientOptions, resolveConfig } from "../src/config.js";
import { Connection } from "../src/connection.js";
import { Context } from "../src/context.js";
import { Credentials } from "../src/credentials.js";
import { Dialer } from "../src/dialer.js";
import { LockdError } from "../src/errors.js";
import { OutageWarnings } from "../src/warnings.js";

const endpoints = process.env.TEST_CA_ENDPOINT ?? assert.fail("TEST_CA_ENDPOINT is not set");
const issued = (name: string): string => join(process.env.TEST_CA_DIRECTORY ?? "", name);
for (const name of Object.keys(process.env)) if (name.startsWith("LOCKD_")) delete process.env[name];

// The clock runs ten times faster, which shortens the delay of the first warning.
const now = performance.now.bind(performance);
performance.now = () => 10 * now();
// Reads finish before any timer, because a client uses the previous contents if a read is slow.
Object.assign(fs, {
  stat: async (path: string) => statSync(path),
  readFile: async (path: string) => readFileSync(path),
});

/** Copies a certificate pair and the CA into a new directory. */
function setUp(t: TestContext, pair = "valid") {
  const directory = mkdtempSync(join(tmpdir(), "lockd-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = (name: string) => join(directory, name);
  const files = { caFile: path("ca"), certFile: path("cert"), keyFile: path("key"), credentialFile: path("secret") };
  const install = (name: string): void => {
    copyFileSync(issued("ca.crt"), files.caFile);
    copyFileSync(issued(`${name}.crt`), files.certFile);
    copyFileSync(issued(`${name}.key`), files.keyFile);
    writeFileSync(files.credentialFile, `${name} secret\n`);
  };
  install(pair);
  return { directory, files, install, options: { endpoints, ttl: 600_000, ...files } };
}

async function nextWarning(pattern: RegExp): Promise<string> {
  for await (const [warning] of on(process, "warning"))
    if (warning.name === "LockdWarning" && pattern.test(warning.message)) return warning.message;
  assert.fail("unreachable");
}

/** Matches an outage warning, except one that is due before a slow handshake has failed. */
const REJECTED = /^cannot connect(?!.*no response from)/;

/** Returns a function that closes all connections, as a restart of the node does. */
function trackConnections(t: TestContext): () => void {
  const handshake = t.mock.method(Connection.prototype, "handshake");
  return () => {
    for (const call of handshake.mock.calls) (call.this as Connection).close();
  };
}

function expiry(): string {
  const { validTo } = new X509Certificate(readFileSync(issued("expired.crt")));
  return `(CN=expired) expired at ${new Date(validTo).toISOString().slice(0, 19)}Z`;
}

for (const source of ["options", "variables"]) {
  test(`a worker names its expired certificate and recovers after a renewal (${source})`, async (t) => {
    const { files, install, options } = setUp(t);
    const variables = { LOCKD_CACERT: files.caFile, LOCKD_CERT: files.certFile, LOCKD_KEY: files.keyFile };
    if (source === "variables") Object.assign(process.env, variables);
    await using client = new Client(source === "options" ? options : { endpoints, ttl: options.ttl });
    for (const name of Object.keys(variables)) delete process.env[name];
    const disconnect = trackConnections(t);
    const held = await client.lock(t.name);
    install("expired");
    disconnect();
    const election = client.campaign(`${t.name}/election`).next();
    const warning = await Promise.race([nextWarning(REJECTED), election.then(String)]);
    assert(warning.includes(`client certificate ${files.certFile} ${expiry()}`), warning);
    install("renewed");
    assert((await election).value?.held);
    assert(held.held);
  });
}

test("a call fails with the name of the expired certificate", async (t) => {
  const { files, install, options } = setUp(t, "expired");
  const namesIt = (label: string) => (error: LockdError) =>
    error.code === "tls" && error.message.includes(`${label} ${expiry()}`);
  await using client = new Client(options);
  await assert.rejects(client.lock(t.name), namesIt(files.certFile));
  const [ca, cert, key] = [files.caFile, files.certFile, files.keyFile].map((file) => readFileSync(file));
  await using inline = new Client({ endpoints, tls: { ca, cert, key } });
  await assert.rejects(inline.lock(t.name), namesIt("tls.cert"));

  install("valid");
  await client.get(t.name);
});

test("a call that times out during an expiry has the code of the rejection", async (t) => {
  const { install, options } = setUp(t);
  const context = new Context(resolveConfig(options));
  t.after(() => context.close());
  (await context.dialer.dial(context.closing)).close();
  install("expired");
  context.dialer.dial(context.closing).catch(() => {});
  await nextWarning(REJECTED);
  const { code, message } = context.transport.unavailable();
  assert.equal(code, "tls");
  assert(message.includes(expiry()), message);
});

test("the previous contents are used while a file is missing or half replaced", async (t) => {
  const { files, install, options } = setUp(t);
  const dialer = new Dialer(resolveConfig(options));
  const rsa = generateKeyPairSync("rsa", { modulusLength: 1024 }).privateKey.export({ type: "pkcs8", format: "pem" });
  for (const [damage, message] of [
    [() => copyFileSync(issued("renewed.crt"), files.certFile), /certFile .* keyFile .* does not match/],
    [() => rmSync(files.keyFile), /read keyFile: ENOENT/],
    [() => writeFileSync(files.keyFile, rsa), /does not match/],
    [() => writeFileSync(files.certFile, ""), /certFile .* non-empty/],
    [() => writeFileSync(files.caFile, readFileSync(files.caFile).subarray(0, 200)), /caFile .* truncated/],
    [() => writeFileSync(files.credentialFile, ""), /credentialFile .* non-empty/],
  ] as const) {
    install("valid");
    damage();
    const warning = nextWarning(/previous contents/);
    (await dialer.dial(AbortSignal.timeout(60_000))).close();
    assert.match(await warning, message);
  }
});

test("contents that failed to load are not parsed again", async (t) => {
  const { files, options } = setUp(t);
  const credentials = new Credentials(options);
  copyFileSync(issued("renewed.crt"), files.certFile);
  await credentials.readFiles();
  const check = t.mock.method(X509Certificate.prototype, "checkPrivateKey");
  for (let i = 0; i < 2; i++) assert.match(credentials.reload().problems.join(), /does not match/);
  assert.equal(check.mock.callCount(), 1);
});

test("a rejected credential fails the call, unless the file has changed", async (t) => {
  const { files, options } = setUp(t);
  const { handshake } = Connection.prototype;
  let onRejection = (): void => {};
  t.mock.method(Connection.prototype, "handshake", function (this: Connection, ...args: [Buffer, Buffer, Buffer]) {
    if (args[2].toString() === "new") return handshake.apply(this, args);
    onRejection();
    throw new LockdError("unauthenticated", "wrong credential");
  });
  await using client = new Client(options);
  await assert.rejects(client.get("a"), { code: "unauthenticated" });
  onRejection = () => writeFileSync(files.credentialFile, "new");
  assert.equal(await client.get("a"), undefined);
});

test("a read that hangs delays no connection and is not repeated", async (t) => {
  const { options } = setUp(t);
  const clients = Array.from({ length: 5 }, () => new Client(options));
  const hung = Promise.withResolvers<never>();
  const stat = t.mock.method(fs, "stat", () => hung.promise);
  t.after(() => hung.reject(new Error("the test has ended")));
  for (const client of clients) {
    await client.get("a");
    await client.close();
  }
  assert.equal(stat.mock.callCount(), 1);
});

test("a file that becomes a pipe does not keep the process alive", (t) => {
  const { options } = setUp(t);
  const program = `const options = ${JSON.stringify(options)};
    const client = new (require("lockd").Client)(options);
    fs.rmSync(options.certFile);
    child_process.execFileSync("mkfifo", [options.certFile]);
    client.get("a").then(() => client.close()).then(() => console.log("done"));`;
  const output = execFileSync(process.execPath, ["-e", program], {
    cwd: new URL(".", import.meta.url),
    timeout: 60_000,
  });
  assert.equal(output.toString(), "done\n");
});

test("a relative path survives a change of directory, and a pipe is read once", async (t) => {
  const { directory, install } = setUp(t);
  const start = process.cwd();
  process.chdir(directory);
  const credentials = new Credentials({ credentialFile: "secret" });
  process.chdir(start);
  install("renewed");
  await credentials.readFiles();
  assert.equal(credentials.reload().credential.toString(), "renewed secret");

  const program = `import(${JSON.stringify(new URL("../src/credentials.js", import.meta.url))}).then(async (m) => {
    const credentials = new m.Credentials({ credentialFile: "/dev/stdin" });
    await credentials.readFiles();
    const { credential, problems } = credentials.reload();
    console.log(String(credential), problems.length);
  })`;
  const output = execFileSync("sh", ["-c", 'echo piped | "$0" -e "$1"', process.execPath, program]);
  assert.equal(output.toString(), "piped 0\n");
});

test("a CA bundle works after truncation, pasting, concatenation or conversion to UTF-16", async (t) => {
  const { files, options } = setUp(t);
  const [other = "", ca = ""] = ["renewed.crt", "ca.crt"].map((name) => readFileSync(issued(name), "utf8"));
  for (const bundle of [
    `${ca}\n${other.slice(0, 200)}`,
    other.trim() + ca,
    `${other}\ufeff${ca}`,
    other + ca.replace(/^/gm, "  "),
    (other + ca).replaceAll("\n", "\r"),
    Buffer.from(`\ufeff${ca}`, "utf16le").swap16(),
  ]) {
    writeFileSync(files.caFile, bundle);
    await using client = new Client(options);
    await client.get("a");
  }
});

test("neither variable turns off the verification of certificates", async (t) => {
  const { caFile, ...options } = setUp(t).options;
  for (const [name, value] of Object.entries({ NODE_TLS_REJECT_UNAUTHORIZED: "0", LOCKD_INSECURE: "true" })) {
    process.env[name] = value;
    t.after(() => delete process.env[name]);
  }
  await using client = new Client(options);
  await assert.rejects(client.get("a"), { code: "tls", message: /verify the node's certificate.*LOCKD_CACERT/ });
});

test("the scheme of an endpoint selects TLS", () => {
  const plain = resolveConfig({ endpoints: "lockd://a tcp://b:1 http://[::1]:2/" });
  assert.deepEqual([plain.endpoints, plain.credentials.reload().tls], [["a:7400", "b:1", "[::1]:2"], undefined]);
  assert(resolveConfig({ endpoints: "a,TLS://b" }).credentials.reload().tls);
  assert.throws(() => resolveConfig({ endpoints: "https://a", tls: false }), /requires TLS/);
});

test("a misspelled variable is an error unless it would have no effect", (t) => {
  const emit = t.mock.method(process, "emitWarning", () => {});
  const resolveWith = (name: string, options: ClientOptions = {}): void => {
    process.env[name] = "10.0.0.1";
    try {
      resolveConfig(options);
    } finally {
      delete process.env[name];
    }
  };
  for (const [name, intended] of Object.entries({
    LOCKD_ENDPOINT: "LOCKD_ENDPOINTS",
    LOCKD_ADDR: "LOCKD_ENDPOINTS",
    LOCKD_CA_CERT: "LOCKD_CACERT",
  }))
    assert.throws(() => resolveWith(name), { message: new RegExp(`"${name}" .did you mean ${intended}\\?`) });
  for (const key of "TOKEN TTL HTTP PORT SERVICE_HOST SERVER_NAME TLS_CERT TLS_KEY TLS_CA EVENT LOCK".split(" "))
    resolveWith(`LOCKD_${key}`);
  resolveWith("LOCKD_URL", { endpoints });
  assert.equal(emit.mock.callCount(), 0);
  for (let i = 0; i < 2; i++) resolveWith("LOCKD_CREDENTIAL");
  assert.equal(emit.mock.callCount(), 1);
  assert.match(String(emit.mock.calls[0]?.arguments[0]), /"LOCKD_CREDENTIAL" is ignored/);
});

test("a misplaced TLS option is an error", () => {
  for (const options of [{ ssl: true }, { ca_file: "ca.pem" }, { cert: "a", key: "b" }])
    assert.throws(() => new Client(options as object), { code: "invalid" });
});

test("invalid and conflicting options are rejected by name", (t) => {
  const { caFile, certFile, keyFile, credentialFile } = setUp(t).files;
  for (const [options, message] of [
    [{ certFile }, /both certFile and keyFile/],
    [{ caFile, tls: false }, /caFile requires TLS/],
    [{ caFile, tls: { ca: "x" } }, /either tls.ca or caFile/],
    [{ certFile, keyFile, tls: { pfx: "x" } }, /either tls.pfx or certFile/],
    [{ credential: "x", credentialFile }, /either credential or credentialFile/],
    [{ caFile: keyFile }, /caFile .*: no PEM certificate/],
    [{ caFile: `${caFile}.missing` }, /read caFile: ENOENT/],
    [
      { certFile, keyFile: readFileSync(keyFile, "utf8") },
      /^invalid keyFile: expected the path of a file, not its contents$/,
    ],
  ] satisfies [ClientOptions, RegExp][])
    assert.throws(() => new Client(options), { code: "invalid", message });
});

test("a waiting client warns if no node is reachable", async () => {
  await using server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = new Client({ endpoints: address });
  const waiting = assert.rejects(client.lock("a"), { code: "closed" });
  assert((await nextWarning(/^cannot connect to any lockd node/)).includes(address));
  await Promise.all([client.close(), waiting]);
});

test("warnings about an outage are rate-limited and contain no control characters", (t) => {
  let seconds = 0;
  t.mock.method(performance, "now", () => seconds * 1000);
  const emit = t.mock.method(process, "emitWarning", () => {});
  const outage = new OutageWarnings();
  for (; seconds < 145; seconds++) {
    if (seconds === 140) outage.end();
    outage.start();
    outage.report("a\x1b\nb");
  }
  assert.deepEqual(
    emit.mock.calls.map((call) => call.arguments[0]),
    [2, 15, 75, 135, 2].map((elapsed) => `cannot connect to any lockd node for ${elapsed}s: a b`),
  );
});
