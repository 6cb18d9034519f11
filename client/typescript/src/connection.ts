import net from "node:net";
import { performance } from "node:perf_hooks";
import tls from "node:tls";
import { sleep } from "./abort.js";
import { parseEndpoint } from "./config.js";
import { LockdError, messageOf, wireError } from "./errors.js";
import { writeFromThread } from "./last-write.js";
import { Encoder, type Value } from "./msgpack.js";
import { nextTick, startTimer, stopTimer } from "./real-time.js";
import { appendFrame, type Fields, type Message, MessageReader, NO_ID, Type } from "./wire.js";

const CONNECT_TIMEOUT = 5000;
/** The handshake can be slow on a node that is absorbing the clients of a failed node. */
const WELCOME_TIMEOUT = 30_000;

/** How long `flushed` waits for a socket whose buffer is full. */
const FLUSH_TIMEOUT = 100;

/**
 * The number of frames that are written without waiting for the end of the tick. They fill a batch
 * of the leader, which then works while the client prepares more requests.
 */
const MAX_FRAMES_PER_WRITE = 32;

/** All sockets read into this buffer, which bypasses their streams. Each read is copied at once. */
const READ_BUFFER = Buffer.alloc(64 * 1024);

/** The error codes of an untrusted certificate chain, for which Deno sets no `authorizationError`. */
const UNTRUSTED_CHAIN = /^(UNABLE_TO_|CERT_|SELF_SIGNED_|DEPTH_ZERO_)/;

const CA_REMEDY = "check that LOCKD_CACERT or caFile is the cluster's CA certificate";
const NAME_REMEDY = "use an address in the certificate, or set LOCKD_SERVER_NAME or tls.servername";

function fixedLookup(address: string): net.LookupFunction {
  const family = net.isIP(address);
  return (_, { all }, done) => nextTick(() => (all ? done(null, [{ address, family }]) : done(null, address, family)));
}

function rejectGoodbye(message: Message): Message {
  if (message.type === Type.Goodbye) throw wireError(message.fields.number(0), message.fields.string(1));
  return message;
}

/** A connection to a node. */
export class Connection {
  readonly endpoint: string;
  /** The cluster incarnation, which changes on a restore. It is set by the handshake. */
  incarnation: Buffer = NO_ID;
  /** The node's ID, and its leader's ID or 0. They are set by the handshake. */
  node = 0;
  leader = 0;
  /** The time from the start of connecting until Welcome, in milliseconds. */
  handshakeTime = 0;
  readonly #start = performance.now();
  readonly #socket: net.Socket;
  readonly #secure: tls.ConnectionOptions | undefined;
  readonly #reader = new MessageReader(() => this.#socket.resume());
  /** The unwritten frames of the current tick, which share one system call. */
  #output: Encoder | undefined;
  #frames = 0;
  #hello: Value[] = [];
  #flushed: PromiseWithResolvers<void> | undefined;

  /** `ip` is the address of the endpoint's host. The node's certificate must still match the host. */
  constructor(endpoint: string, secure: tls.ConnectionOptions | undefined, ip?: string) {
    const onread: net.OnReadOpts = {
      buffer: READ_BUFFER,
      // Bun passes a buffer of its own.
      callback: (length, buffer) => this.#reader.push(Buffer.from(buffer.subarray(0, length))),
    };
    const address = { ...parseEndpoint(endpoint), ...(ip && { lookup: fixedLookup(ip) }), onread };
    const servername = secure?.servername ?? (net.isIP(address.host) ? undefined : address.host);
    const socket = secure ? tls.connect({ ...secure, ...address, servername }) : net.connect(address);
    socket.setNoDelay();
    const timer = startTimer(() => socket.destroy(new Error("connect timed out")), CONNECT_TIMEOUT).unref();
    for (const event of ["connect", "close"]) socket.once(event, () => stopTimer(timer));
    socket.on("error", (error) => this.#reader.end(error));
    for (const event of ["end", "close"])
      socket.once(event, () => this.#reader.end(new Error("the node closed the connection")));
    this.endpoint = endpoint;
    this.#socket = socket;
    this.#secure = secure && { ...secure, servername };
  }

  /** Sends Hello and returns Welcome. */
  async handshake(cluster: Buffer, incarnation: Buffer, credential: Buffer): Promise<Fields> {
    this.#hello = ["lockd", 1, 1, 1, cluster, incarnation, "lockd-typescript/1", credential, 0, 0, 0, false];
    this.send(Type.Hello, this.#hello);
    try {
      const { type, fields } = await this.read(WELCOME_TIMEOUT);
      if (type !== Type.Welcome) throw new Error("unexpected handshake response: not a lockd client port");
      this.incarnation = fields.bytes(2);
      this.handshakeTime = performance.now() - this.#start;
      this.node = fields.number(3);
      this.leader = fields.number(7);
      return fields;
    } catch (cause) {
      if (cause instanceof LockdError) throw cause;
      const untrusted = this.#socket instanceof tls.TLSSocket && this.#socket.authorizationError;
      const { code = "", reason = messageOf(cause).trim() } = cause as { code?: string; reason?: string };
      if (untrusted || UNTRUSTED_CHAIN.test(code)) {
        const remedy = code === "ERR_TLS_CERT_ALTNAME_INVALID" ? NAME_REMEDY : CA_REMEDY;
        throw new LockdError("tls", `verify the node's certificate: ${messageOf(cause)} (${remedy})`, { cause });
      }
      if (/^(ERR_SSL_|EPROTO$)/.test(code)) {
        throw new LockdError("tls", /alert/i.test(reason) ? reason + this.#rejectionHint() : reason, { cause });
      }
      if (code === "ECONNRESET" || code === "EPIPE") throw new Error(reason + this.#rejectionHint(), { cause });
      if (this.#socket.readableEnded)
        throw new Error(`the node closed the connection during the handshake${this.#rejectionHint()}`, { cause });
      throw cause;
    }
  }

  /** Names the setting whose absence may have made the node end the handshake. */
  #rejectionHint(): string {
    if (!this.#secure) return " (if the node uses TLS, set LOCKD_CACERT or caFile)";
    if (this.#secure.cert || this.#secure.pfx) return "";
    return " (if the node requires a client certificate, set LOCKD_CERT and LOCKD_KEY, or certFile and keyFile)";
  }

  send(type: number, fields: readonly Value[]): void {
    if (this.#frames >= MAX_FRAMES_PER_WRITE && this.#maySplit()) this.#flush();
    if (!this.#output) {
      this.#output = new Encoder();
      this.#frames = 0;
      nextTick(() => this.#flush());
    }
    appendFrame(this.#output, type, fields);
    this.#frames++;
  }

  /** Resolves when the operating system has accepted the frames of the current tick. */
  flushed(): Promise<void> | undefined {
    if (this.#output) this.#flushed ??= Promise.withResolvers<void>();
    return this.#flushed?.promise;
  }

  /** A caller of `flushed` needs all frames of the tick, and TLS would queue a second write. */
  #maySplit(): boolean {
    return !this.#flushed && !(this.#socket instanceof tls.TLSSocket);
  }

  /** Writes the frames of the current tick synchronously, because the process is exiting. */
  flushAtExit(): void {
    const socket = this.#socket;
    if (!this.#secure || !this.#output || socket.writableLength === 0) {
      this.#flush();
      return;
    }
    const hello = new Encoder();
    appendFrame(hello, Type.Hello, this.#hello);
    writeFromThread(socket as tls.TLSSocket, this.#secure, hello.bytes(), this.#output.bytes());
  }

  #flush(): void {
    const output = this.#output;
    if (!output) return;
    const socket = this.#socket;
    const flushed = this.#flushed;
    this.#output = this.#flushed = undefined;
    if (socket.writable) socket.write(output.bytes(), flushed && (() => flushed.resolve()));
    if (!flushed) return;
    // A TLS socket accepts only one write in each iteration of the event loop.
    if (socket.writableLength > 0) void sleep(FLUSH_TIMEOUT, undefined, flushed.promise).then(flushed.resolve);
    else flushed.resolve();
  }

  /**
   * Returns the next message, or a promise if it has to wait. It fails when the connection closes,
   * with a LockdError if the node sent a reason. `timeout` limits the wait.
   */
  read(timeout?: number): Message | Promise<Message> {
    const next = this.#reader.read();
    if (!(next instanceof Promise)) return rejectGoodbye(next);
    const message = next.then(rejectGoodbye);
    if (!timeout) return message;
    const timer = startTimer(() => this.#socket.destroy(new Error("read timed out")), timeout);
    return message.finally(() => stopTimer(timer));
  }

  /** The local address of the socket, as IP:port. */
  get origin(): string {
    const { localAddress = "", localPort } = this.#socket;
    return `${net.isIPv6(localAddress) ? `[${localAddress}]` : localAddress}:${localPort}`;
  }

  get closed(): boolean {
    return this.#socket.destroyed;
  }

  /** Lets the process exit while the connection is open. */
  unref(): void {
    this.#socket.unref();
  }

  close(): void {
    this.#socket.destroy();
  }
}
