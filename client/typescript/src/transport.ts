import { abortable, backoff, type Deferred, deferred, Scope, sleep } from "./abort.js";
import type { Clock } from "./clock.js";
import type { Connection } from "./connection.js";
import type { Dialer } from "./dialer.js";
import { LockdError, wireError } from "./errors.js";
import type { Value } from "./msgpack.js";
import { Code, type Fields, type Message, Type } from "./wire.js";

/** No retries go to a node that owes this many answers. */
const MAX_UNANSWERED = 1024;

export interface Request {
  type: number;
  trace?: Buffer | undefined;
  /** The fields after id and trace. Called for each copy that is sent. */
  fields(): Value[];
  /** Whether an answer only says "queued". The request then stays open, and goes out again on each new connection. */
  isQueued?(answer: Fields): boolean;
}

export interface Answer {
  fields: Fields;
  incarnation: Buffer;
  /** When the first copy of the request was sent. */
  firstSent: number;
  /** When the answered copy was sent. */
  sent: number;
}

/** The session's side of a Transport. */
export interface Listener {
  connected(connection: Connection): void;
  received(connection: Connection, message: Message): void;
}

interface Call {
  request: Request;
  result: Deferred<Answer>;
  firstSent?: number;
}

/** A connection, and the requests that wait for an answer on it. */
interface Link {
  connection: Connection;
  unanswered: Map<number, { call: Call; sent: number; attempt: number }>;
  retries: Map<Call, NodeJS.Timeout>;
}

/**
 * Repeats requests until the cluster answers them. It normally has one connection. When that one is slow, it opens a second one,
 * sends everything on both, and keeps the one that reaches the leader first.
 */
export class Transport {
  listener: Listener | undefined;
  readonly #dialer: Dialer;
  readonly #clock: Clock;
  readonly #patience: number;
  readonly #calls = new Set<Call>();
  readonly #links = new Map<Connection, Link>();
  readonly #closed = new Scope();
  #dialing: Scope | undefined;
  #lastId = 0;
  #lastFailure = "";
  /** When the newest connection was made. */
  #connectedAt = 0;
  /** How many connections were made since one last reached the leader. */
  #unproven = 0;

  constructor(dialer: Dialer, clock: Clock, patience: number) {
    this.#dialer = dialer;
    this.#clock = clock;
    this.#patience = patience;
  }

  get connections(): Connection[] {
    return [...this.#links.keys()];
  }

  /** Sends a request until it has a final answer, or the signal aborts. The request must be safe to repeat. */
  async request(request: Request, signal: AbortSignal = this.#closed.signal): Promise<Answer> {
    this.#closed.signal.throwIfAborted();
    signal.throwIfAborted();
    const call: Call = { request, result: deferred() };
    this.#calls.add(call);
    try {
      for (const link of this.#links.values()) this.#send(link, call, 0);
      if (this.#links.size === 0) void this.#dial();
      return await abortable(call.result.promise, signal);
    } finally {
      this.#calls.delete(call);
      for (const link of this.#links.values()) cancelRetry(link, call);
    }
  }

  /** Reports an overdue answer: the node may be stopped or cut off. */
  suspect(): void {
    const [, second] = this.connections;
    // Each new connection gets more time than the one before, in case the whole cluster is just slow.
    if (this.#clock.now() - this.#connectedAt < this.#patience * Math.min(this.#unproven || 1, 5)) return;
    if (second) this.#drop(second);
    void this.#dial();
  }

  /** Reports that a connection reaches the leader. It becomes the only one. */
  confirm(connection: Connection): void {
    this.#unproven = 0;
    this.#lastFailure = "";
    this.#dialing?.abort();
    this.#dialing = undefined;
    for (const other of this.connections) if (other !== connection) this.#drop(other);
  }

  /** The error for a caller whose time is up. */
  unavailable(): LockdError {
    const problems = [this.#lastFailure, ...this.#dialer.problems].filter(Boolean).join("; ");
    return new LockdError("unavailable", `the cluster did not answer in time (${problems || this.#dialer.endpoints.join(", ")})`);
  }

  close(reason: unknown): void {
    this.#closed.abort(reason);
    this.#rejectAll(reason);
    for (const connection of this.connections) this.#drop(connection);
  }

  async #dial(): Promise<void> {
    if (this.#dialing) return;
    using scope = new Scope(this.#closed.signal);
    this.#dialing = scope;
    try {
      if (this.#unproven > 1 && this.#links.size === 0) await sleep(backoff(this.#unproven - 2) / 4, scope.signal);
      const connection = await this.#dialer.dial(scope.signal, this.connections[0]?.endpoint);
      if (scope.signal.aborted) connection.close();
      else void this.#serve(connection);
    } catch (error) {
      if (!scope.signal.aborted && this.#links.size === 0) this.#rejectAll(error);
    } finally {
      if (this.#dialing === scope) this.#dialing = undefined;
    }
  }

  async #serve(connection: Connection): Promise<void> {
    const link: Link = { connection, unanswered: new Map(), retries: new Map() };
    this.#links.set(connection, link);
    this.#connectedAt = this.#clock.now();
    this.#unproven++;
    try {
      this.listener?.connected(connection);
      for (const call of this.#calls) this.#send(link, call, 0);
      for (;;) {
        const message = await connection.read();
        if (!this.#links.has(connection)) return;
        this.#receive(link, message);
      }
    } catch {
      this.#drop(connection);
      if (this.#links.size === 0 && (this.listener || this.#calls.size > 0)) void this.#dial();
    }
  }

  #receive(link: Link, message: Message): void {
    this.listener?.received(link.connection, message);
    if (message.type === Type.Nodes) this.#dialer.update(link.connection, message.fields.number(0) !== 0, message.fields.structs(1));
    if (message.type >= Type.Reply) this.#answer(link, message);
  }

  #answer(link: Link, { type, fields }: Message): void {
    const id = fields.number(0);
    const copy = link.unanswered.get(id);
    link.unanswered.delete(id);
    if (!copy || !this.#calls.has(copy.call)) return;
    const { call, sent, attempt } = copy;
    if (type === Type.Failure) {
      const error = wireError(fields.number(1), fields.string(4));
      const known = fields.boolean(2);
      if (known && error.code !== "unavailable") {
        call.result.reject(error);
      } else {
        this.#lastFailure = error.message;
        const busy = fields.number(1) === Code.Overloaded || fields.number(1) === Code.DiskFull;
        this.#retry(link, call, attempt + 1, Math.max(fields.milliseconds(3), backoff(attempt)), busy);
      }
      return;
    }
    cancelRetry(link, call);
    // A node that lags can pass on answers yet fail to confirm KeepAlives. So a session picks its connection by those.
    if (!this.listener) this.confirm(link.connection);
    if (call.request.isQueued?.(fields)) return;
    call.result.resolve({ fields, incarnation: link.connection.incarnation, sent, firstSent: call.firstSent ?? sent });
  }

  #send(link: Link, call: Call, attempt: number): void {
    const { type, trace, fields } = call.request;
    const id = ++this.#lastId;
    const sent = this.#clock.now();
    call.firstSent ??= sent;
    link.unanswered.set(id, { call, sent, attempt });
    link.connection.send(type, [id, trace ?? null, ...fields()]);
    this.#retry(link, call, attempt + 1, this.#patience);
  }

  /** A cluster that has said it is `busy` gets no further connections. */
  #retry(link: Link, call: Call, attempt: number, delay: number, busy = false): void {
    cancelRetry(link, call);
    const timer = setTimeout(() => {
      if (link.unanswered.size < MAX_UNANSWERED) this.#send(link, call, attempt);
      else this.#retry(link, call, attempt, this.#patience);
      // Timers can fire a little early.
      if (!busy && this.#clock.now() - (call.firstSent ?? 0) >= 0.9 * this.#patience) this.suspect();
    }, delay);
    link.retries.set(call, timer);
  }

  #drop(connection: Connection): void {
    this.#links.get(connection)?.retries.forEach(clearTimeout);
    this.#links.delete(connection);
    connection.close();
  }

  #rejectAll(reason: unknown): void {
    for (const call of this.#calls) call.result.reject(reason);
  }
}

function cancelRetry(link: Link, call: Call): void {
  clearTimeout(link.retries.get(call));
  link.retries.delete(call);
}
