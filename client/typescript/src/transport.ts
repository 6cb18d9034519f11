import { backoff, onAbort, Scope, type Signal, sleep } from "./abort.js";
import type { Clock } from "./clock.js";
import type { Config } from "./config.js";
import type { Connection } from "./connection.js";
import type { Dialer } from "./dialer.js";
import { LockdError, wireError } from "./errors.js";
import { IdMap } from "./id-map.js";
import { MoveSchedule } from "./move-schedule.js";
import type { Value } from "./msgpack.js";
import { Probe } from "./probe.js";
import { afterMicrotasks, startTimer, stopTimer } from "./real-time.js";
import { ResponseTimer } from "./response-timer.js";
import { TokenMap } from "./token-map.js";
import { readEndReason } from "./views.js";
import { Code, type Fields, type Message, NO_ID, Type } from "./wire.js";

/** The time for which a DiskStalled event explains a timeout, in milliseconds. */
const DISK_STALL_MEMORY = 2000;

/** Retries are paused on a connection that has this many requests in flight. */
const MAX_IN_FLIGHT = 1024;

/** The number of buffered messages that are handled before their callers resume. */
const READ_BATCH_SIZE = 32;

/** How long a move waits for the responses on the old connection, in milliseconds. */
const DRAIN_TIMEOUT = 200;

/** Counts the attempts of a request. The transport updates it even after the request has ended. */
export interface Attempts {
  /** The number of attempts that have taken effect or still may. */
  effective: number;
  /** Called when that number returns to zero. */
  onNoEffect?(): void;
}

export interface Request {
  type: number;
  trace?: Buffer | undefined;
  /** Returns the fields that follow the request ID and trace context. Called for each attempt. */
  fields(): Value[];
  /**
   * Returns whether a response only reports that the request is queued. A queued request stays
   * pending and is resent on each new connection.
   */
  isQueued?(response: Fields): boolean;
  /** Called if the request ends while one of its attempts may still take effect. */
  onInDoubt?(): void;
  attempts?: Attempts | undefined;
  /** Requests with the same key are retried together, and in their original order. */
  orderKey?: string | undefined;
}

export interface Response {
  fields: Fields;
  incarnation: Buffer;
  /** The send time of the first attempt. */
  firstSent: number;
  /** The send time of the attempt that received this response. */
  sent: number;
  /** For a lease renewal or takeover, the Revoked message that reported a break of the lease. */
  revoked: Fields | undefined;
}

/** The interface through which a Transport notifies the open session. */
export interface Listener {
  handleConnect(connection: Connection): void;
  handleMessage(connection: Connection, message: Message): void;
  /** Sends a keepalive, unless one is already outstanding. */
  sendProbe(connection: Connection): void;
}

interface Call {
  id: number;
  request: Request;
  result: PromiseWithResolvers<Response>;
  onAbort: Disposable;
  leaseToken: number;
  /** The number of attempts without a definite response. */
  inDoubt: number;
  firstSent: number | undefined;
  revoked: Fields | undefined;
}

/** A connection and its in-flight requests. */
interface ConnectionState {
  connection: Connection;
  inFlight: IdMap<{ call: Call; sent: number; attempt: number }>;
  /** The calls that wait for their next attempt, grouped by their order key. */
  retries: Map<string | Call, { calls: Call[]; timer: NodeJS.Timeout }>;
  probe: Probe;
  /** Set during a move. New requests wait for the next connection, until none is in flight here. */
  drained?: PromiseWithResolvers<void>;
}

/**
 * Sends requests to the cluster and retries them until they complete.
 *
 * A transport normally has one connection. If that connection is slow, the transport opens a second
 * one, sends requests on both, and keeps the one that reaches the leader first. A request is
 * repeated on the same connection only after a Failure, because each copy can cost a log entry.
 */
export class Transport {
  listener: Listener | undefined;
  readonly #dialer: Dialer;
  readonly #clock: Clock;
  readonly #responseTimeout: number;
  readonly #calls = new IdMap<Call>();
  /** The pending renewals and takeovers. */
  readonly #leaseCalls = new TokenMap<Call>();
  readonly #states = new Map<Connection, ConnectionState>();
  /** The connections whose end closes the session. They stay open even if they are dropped. */
  readonly #parked = new Set<Connection>();
  readonly #closed = new Scope();
  readonly #moves: MoveSchedule;
  readonly #responseTimer: ResponseTimer;
  #dialing: Scope | undefined;
  /** Set while a move waits for the requests in flight. */
  #draining: Promise<void> | undefined;
  /** Set by `linger`. The timer runs while requests are pending. */
  #lingering: { timeout: number; timer?: NodeJS.Timeout | undefined; idle: PromiseWithResolvers<void> } | undefined;
  #lastCallId = 0;
  #lastId = 0;
  #lastFailure = "";
  /** A node's latest report of a stalled disk, and the time until which it explains a timeout. */
  #diskStall = { text: "", until: 0 };
  /** The time at which the newest connection was opened. */
  #connectedAt = 0;
  /** The number of connections opened since the last call to `confirm`. */
  #unconfirmedConnections = 0;

  constructor(dialer: Dialer, clock: Clock, config: Config) {
    this.#dialer = dialer;
    this.#clock = clock;
    this.#responseTimeout = config.responseTimeout;
    this.#moves = new MoveSchedule(config.prefer, () => this.move());
    this.#responseTimer = new ResponseTimer(config.responseTimeout, clock, {
      oldestAttempt: () => this.#oldestAttempt(),
      sendProbe: () => {
        const newest = this.connections.at(-1);
        if (newest) this.listener?.sendProbe(newest);
      },
      failOver: () => this.startFailover(),
    });
  }

  /** Returns the send time of the oldest attempt whose response is due on the newest connection. */
  #oldestAttempt(): number | undefined {
    const newest = [...this.#states.values()].at(-1);
    return newest?.inFlight.values().find(({ call }) => this.#calls.get(call.id))?.sent;
  }

  get connections(): Connection[] {
    return [...this.#states.keys()];
  }

  get progressAt(): number {
    return this.#responseTimer.progressAt;
  }

  /** Sends an idempotent request, retrying until it completes or the signal aborts. */
  request(request: Request, signal: Signal = this.#closed): Promise<Response> {
    if (this.#closed.aborted) return Promise.reject(this.#closed.reason);
    if (signal.aborted) return Promise.reject(signal.reason);
    const call: Call = {
      id: ++this.#lastCallId,
      request,
      result: Promise.withResolvers(),
      onAbort: onAbort(signal, () => this.#reject(call, signal.reason)),
      leaseToken: leaseTokenOf(request),
      inDoubt: 0,
      firstSent: undefined,
      revoked: undefined,
    };
    this.#calls.add(call.id, call);
    if (call.leaseToken) this.#leaseCalls.add(call.leaseToken, call);
    this.#updateLingering();
    try {
      for (const state of this.#states.values()) if (!state.drained) this.#send(state, call, 0);
      if (this.#states.size === 0) void this.#dial();
    } catch (error) {
      this.#reject(call, error);
    }
    return call.result.promise;
  }

  #reject(call: Call, reason: unknown): void {
    call.result.reject(reason);
    this.#remove(call);
  }

  /** Forgets a call that has its result. */
  #remove(call: Call): void {
    if (!this.#calls.take(call.id)) return;
    call.onAbort[Symbol.dispose]();
    if (call.leaseToken) this.#leaseCalls.delete(call.leaseToken, call);
    if (call.inDoubt > 0) call.request.onInDoubt?.();
    this.#updateLingering();
  }

  /** Resolves when the requests so far have been written, or at once without a connection. */
  async flushed(): Promise<void> {
    if (this.#draining) await this.#draining;
    await Promise.all(this.connections.map((connection) => connection.flushed()));
  }

  /**
   * Sends CloseOnDisconnect on every connection, and keeps those open until `close`. The response is
   * ignored, because the session expires if the request fails. Unless the process `isExiting`, a
   * disconnect does not count if a proxy may have caused it.
   */
  closeOnDisconnect(fields: readonly Value[], isExiting: boolean): void {
    for (const connection of this.connections) this.#parked.add(connection);
    for (const connection of this.#parked) {
      const proxy = isExiting ? [] : [connection.origin];
      connection.send(Type.CloseOnDisconnect, [++this.#lastId, null, ...fields, ...proxy]);
      connection.unref();
    }
  }

  /** Writes the requests of `closeOnDisconnect` without waiting for the end of the tick. */
  flushAtExit(): void {
    for (const connection of this.#parked) connection.flushAtExit();
  }

  /**
   * Makes the transport keep the process alive only while requests are pending, and for at most
   * `timeout` milliseconds at a time. The connections stay open, because a disconnect would start
   * the grace period of the session.
   */
  linger(timeout: number): void {
    this.#lingering = { timeout, idle: Promise.withResolvers<void>() };
    this.#moves.stop();
    this.#updateLingering();
  }

  /** Resolves when a lingering transport has written its frames and has no pending request. */
  async idle(): Promise<void> {
    await this.flushed();
    while (this.#lingering && this.#calls.size > 0) {
      await this.#lingering.idle.promise;
      await afterMicrotasks(); // The end of one request can start another.
    }
  }

  #updateLingering(): void {
    const lingering = this.#lingering;
    if (!lingering) return;
    if (this.#calls.size > 0) {
      lingering.timer ??= startTimer(() => {
        lingering.timer = undefined;
        this.#rejectAll(this.unavailable());
      }, lingering.timeout);
      return;
    }
    stopTimer(lingering.timer);
    lingering.timer = undefined;
    lingering.idle.resolve();
    lingering.idle = Promise.withResolvers<void>();
    this.#stopDialing();
    for (const connection of this.connections) connection.unref();
  }

  /**
   * Connects to another node because a response is overdue. The current node may be stopped or
   * partitioned.
   */
  startFailover(): void {
    const [first, second] = this.connections;
    // The timeout grows with each new connection, in case the whole cluster is slow.
    const timeout = this.#responseTimeout * Math.min(this.#unconfirmedConnections || 1, 5);
    if (this.#clock.now() - this.#connectedAt < timeout) return;
    if (first) this.#dialer.ranking.penalize(first.node);
    if (second) this.#drop(second);
    void this.#dial();
  }

  /**
   * Starts a failover from a leader that has responded before and is now silent. Any other node is
   * probably slow because the leader has failed, so it gets the full response timeout.
   */
  #leaveSilentLeader({ node }: Connection): void {
    const { ranking } = this.#dialer;
    if (this.#calls.size === 0 || this.#unconfirmedConnections > 0 || node !== ranking.leader) return;
    ranking.penalize(node);
    void this.#dial();
  }

  /** Records that a keepalive was sent, which reveals a silent node to a queued request. */
  expectResponse(connection: Connection): void {
    if (this.#calls.size > 0) this.#states.get(connection)?.probe.expectResponse();
  }

  /**
   * Replaces the connection if a better node is reachable, and reports whether it did. The requests
   * in flight finish first, so that none is repeated.
   */
  async move(): Promise<boolean> {
    const [state] = this.#states.values();
    const isOnlyConnection = () => this.#states.size === 1 && !this.#dialing && !this.#lingering;
    if (!state || !isOnlyConnection()) return false;
    const next = await this.#dialer.dialBetter(state.connection, this.#closed);
    if (!next) return false;
    if (state.connection.closed || !isOnlyConnection()) {
      next.close();
      return false;
    }
    if (state.inFlight.size > 0) {
      state.drained = Promise.withResolvers<void>();
      this.#draining = sleep(DRAIN_TIMEOUT, undefined, state.drained.promise);
      await this.#draining;
      this.#draining = undefined;
    }
    this.#stopDialing();
    for (const connection of this.connections) this.#drop(connection);
    if (this.#closed.aborted) next.close();
    else void this.#serve(next);
    this.#updateLingering();
    return true;
  }

  /** Records that a connection reaches the leader, and closes all other connections. */
  confirm(connection: Connection, latency: number): void {
    this.#states.get(connection)?.probe.recordLatency(latency);
    this.#responseTimer.recordProgress();
    this.#unconfirmedConnections = 0;
    this.#lastFailure = "";
    this.#stopDialing();
    for (const other of this.#states.keys()) if (other !== connection) this.#drop(other);
  }

  #stopDialing(): void {
    this.#dialing?.abort();
    this.#dialing = undefined;
  }

  /** Returns the error for a call that timed out. A `cause` is added to its message. */
  unavailable(cause = ""): LockdError {
    const stall = this.#clock.now() < this.#diskStall.until ? `cluster disk is stalled: ${this.#diskStall.text}` : "";
    const details = [stall, this.#lastFailure, ...this.#dialer.lastErrors, cause].filter(Boolean).join("; ");
    return new LockdError(
      this.#states.size > 0 ? "unavailable" : this.#dialer.timeoutCode,
      `the cluster did not respond in time (${details || this.#dialer.endpoints.join(", ")})`,
    );
  }

  close(reason: unknown): void {
    this.#closed.abort(reason);
    this.#moves.stop();
    this.#rejectAll(reason);
    for (const connection of this.connections) this.#drop(connection);
    for (const connection of this.#parked) connection.close();
  }

  async #dial(): Promise<void> {
    if (this.#dialing) return;
    using scope = new Scope(this.#closed);
    this.#dialing = scope;
    try {
      if (this.#unconfirmedConnections > 1 && this.#states.size === 0)
        await sleep(backoff(this.#unconfirmedConnections - 2) / 4, scope);
      const [slow] = this.connections;
      const connection = await (slow ? this.#dialer.dial(scope, slow.endpoint) : this.#dialer.dialPreferred(scope));
      if (scope.aborted) connection.close();
      else void this.#serve(connection);
    } catch (error) {
      if (!scope.aborted && this.#states.size === 0) this.#rejectAll(error);
    } finally {
      if (this.#dialing === scope) this.#dialing = undefined;
    }
  }

  async #serve(connection: Connection): Promise<void> {
    const probe = new Probe(this.#responseTimeout, {
      sendProbe: () => this.listener?.sendProbe(connection),
      failOver: () => this.#leaveSilentLeader(connection),
    });
    const state: ConnectionState = { connection, inFlight: new IdMap(), retries: new Map(), probe };
    this.#states.set(connection, state);
    this.#connectedAt = this.#clock.now();
    this.#unconfirmedConnections++;
    this.#moves.update(connection.node, connection.leader);
    try {
      this.listener?.handleConnect(connection);
      for (const call of this.#calls.values()) this.#send(state, call, 0);
      for (let batch = 1; ; batch++) {
        const next = connection.read();
        if (next instanceof Promise) batch = 1;
        const message = next instanceof Promise ? await next : next;
        if (!this.#states.has(connection)) return;
        this.#receive(state, message);
        probe.recordMessage(state.inFlight.size > 0);
        if (state.inFlight.size === 0) state.drained?.resolve();
        // The callers of a batch send their next requests first, so the node works during the next batch.
        if (batch % READ_BATCH_SIZE === 0) await afterMicrotasks();
      }
    } catch {
      if (this.#states.has(connection)) this.#dialer.ranking.penalize(connection.node);
      state.drained?.resolve();
      this.#drop(connection);
      if (this.#states.size === 0 && (this.listener || this.#calls.size > 0)) void this.#dial();
    }
  }

  #receive(state: ConnectionState, message: Message): void {
    this.#responseTimer.recordMessage(message.type);
    this.listener?.handleMessage(state.connection, message);
    if (message.type === Type.Nodes) {
      const leader = message.fields.number(0);
      this.#dialer.update(state.connection, leader, message.fields.structs(1));
      this.#moves.update(state.connection.node, leader);
    }
    if (message.type === Type.DiskStalled)
      this.#diskStall = { text: message.fields.string(0), until: this.#clock.now() + DISK_STALL_MEMORY };
    if (message.type === Type.Revoked) this.#handleLeaseBreak(message.fields);
    if (message.type >= Type.Reply) this.#handleResponse(state, message);
  }

  /** Records a break that a node reports before it responds to a renewal or takeover. */
  #handleLeaseBreak(revoked: Fields): void {
    if (!revoked.struct(0).bytes(0).equals(NO_ID) || readEndReason(revoked.number(3)) !== "broken") return;
    for (const call of this.#leaseCalls.get(revoked.number(2))) call.revoked = revoked;
  }

  #handleResponse(state: ConnectionState, { type, fields }: Message): void {
    const pending = state.inFlight.take(fields.number(0));
    if (!pending) return;
    const { call, sent, attempt } = pending;
    const definite = type !== Type.Failure || fields.boolean(2);
    const { attempts } = call.request;
    if (attempts && type === Type.Failure && definite) {
      attempts.effective--;
      if (attempts.effective === 0) attempts.onNoEffect?.();
    }
    if (!this.#calls.get(call.id)) return;
    if (definite) call.inDoubt--;
    if (type === Type.Failure) {
      const error = wireError(fields.number(1), fields.string(4));
      if (definite && error.code !== "unavailable") {
        this.#reject(call, error);
      } else {
        this.#lastFailure = error.message;
        const busy = fields.number(1) === Code.Overloaded || fields.number(1) === Code.DiskFull;
        this.#retry(state, call, attempt + 1, Math.max(fields.milliseconds(3), backoff(attempt)), busy);
      }
      return;
    }
    // With an open session, only a keepalive response confirms a connection, because a lagging node
    // can forward responses even though it cannot renew the session.
    if (!this.listener) this.confirm(state.connection, this.#clock.now() - sent);
    if (call.request.isQueued?.(fields)) return;
    call.result.resolve({
      revoked: call.revoked,
      fields,
      incarnation: state.connection.incarnation,
      sent,
      firstSent: call.firstSent ?? sent,
    });
    this.#remove(call);
  }

  #send(state: ConnectionState, call: Call, attempt: number): void {
    const { type, trace, attempts, orderKey } = call.request;
    const earlier = orderKey === undefined ? undefined : state.retries.get(orderKey);
    if (earlier) return void earlier.calls.push(call);
    const id = ++this.#lastId;
    const sent = this.#clock.now();
    call.firstSent ??= sent;
    call.inDoubt++;
    if (attempts) attempts.effective++;
    state.inFlight.add(id, { call, sent, attempt });
    state.connection.send(type, call.request.fields().toSpliced(0, 0, id, trace ?? null));
    state.probe.expectResponse();
    this.#responseTimer.start();
  }

  /**
   * Schedules a retry after a Failure. If the cluster reported that it is `busy`, the retry does not
   * trigger a failover.
   */
  #retry(state: ConnectionState, call: Call, attempt: number, delay: number, busy: boolean): void {
    const key = call.request.orderKey ?? call;
    const earlier = state.retries.get(key);
    if (earlier) return void earlier.calls.push(call);
    const calls = [call];
    const resend = (): void => {
      state.retries.delete(key);
      const pending = calls.filter(({ id }) => this.#calls.get(id)).sort((a, b) => a.id - b.id);
      for (const each of pending) {
        if (state.inFlight.size < MAX_IN_FLIGHT) this.#send(state, each, attempt);
        else this.#retry(state, each, attempt, this.#responseTimeout, busy);
      }
      const waited = this.#clock.now() - (pending[0]?.firstSent ?? Infinity);
      // Compare with 90% of the timeout, because timers can fire a little early.
      if (!busy && waited >= 0.9 * this.#responseTimeout) this.startFailover();
    };
    state.retries.set(key, { calls, timer: startTimer(resend, delay).unref() });
  }

  #drop(connection: Connection): void {
    const state = this.#states.get(connection);
    for (const { timer } of state?.retries.values() ?? []) stopTimer(timer);
    state?.probe.stop();
    this.#states.delete(connection);
    if (this.#states.size > 0) this.#responseTimer.start();
    if (!this.#parked.has(connection)) connection.close();
  }

  #rejectAll(reason: unknown): void {
    for (const call of this.#calls.values()) this.#reject(call, reason);
  }
}

/** Returns the token of the lease that a request renews or takes over, or 0 for any other request. */
function leaseTokenOf(request: Request): number {
  if (request.type !== Type.RenewLease && request.type !== Type.TakeLease) return 0;
  const [, , token] = request.fields();
  return Number(token);
}
