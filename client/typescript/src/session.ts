import { createHash, randomBytes } from "node:crypto";
import { ignore, Scope, sleep } from "./abort.js";
import { type Clock, safetyMargin, validityPeriod } from "./clock.js";
import { type CommandSession, Commands } from "./commands.js";
import type { Config, SessionState } from "./config.js";
import type { Connection } from "./connection.js";
import { type LockdError, LockLostError } from "./errors.js";
import { LOST } from "./option-list.js";
import { callLater, startTimer, stopTimer } from "./real-time.js";
import { type Revocation, Revocations } from "./revocations.js";
import { RunningWork } from "./running-work.js";
import { TokenMap } from "./token-map.js";
import type { Listener, Response, Transport } from "./transport.js";
import { checkOutcome, readBreak } from "./views.js";
import { Code, type Fields, incarnationsDiffer, type Message, nanoseconds, Type } from "./wire.js";

const RENEWED = 1;
const ENDED = 3;
/**
 * The maximum keepalive interval while requests are waiting. Keepalives are the only way to detect
 * an unresponsive node during a wait.
 */
const WAITING_INTERVAL = 500;
/** How long a cluster that counts as responsive may be silent after a keepalive, in milliseconds. */
const MAX_SILENCE = 1000;

/** The position of the cluster time in each message that starts with a session ref. */
const CLUSTER_TIME_FIELD: Record<number, number> = {
  [Type.KeepAliveResponse]: 4,
  [Type.WaitOver]: 3,
  [Type.Revoked]: 5,
  [Type.SessionEnded]: 3,
  [Type.Nominated]: 4,
  [Type.SuccessorReady]: 4,
};

/** The parts of a client that a session depends on. */
export interface SessionContext {
  readonly config: Config;
  readonly clock: Clock;
  readonly transport: Transport;
  readonly closing: Scope;
  metadata(): Buffer;
  background<T>(work: Promise<T>): Promise<T>;
}

/** The interface through which a session notifies its locks. */
export interface HoldListener {
  name: string;
  token: number;
  /** Records a revocation without running application code. `revoke` must follow. */
  markRevoked(revocation: Revocation): void;
  revoke(revocation: Revocation): void;
  handleSuccessorReady(): void;
  end(reason: LockdError): void;
}

/**
 * An open session. It sends keepalives and tracks the validity deadline of its locks. It cannot be
 * reopened after it ends.
 */
export class Session implements Listener, CommandSession {
  readonly ref: readonly [id: Buffer, index: number];
  /** The hexadecimal ID under which other clients see the session. The real ID is a secret. */
  readonly publicId: string;
  readonly commands: Commands;
  /** The pending releases that carry a result or run in the background. */
  readonly reports: RunningWork = new RunningWork();
  /** Set when the session ends. Resolves when it has ended in the cluster, or a request fails. */
  closed: Promise<unknown> | undefined;
  /** Whether the session was ended by `close`, and not by a loss. */
  isClosing = false;
  /** The highest token of a lock with a minimum hold time that a caller has received. */
  lastMinHoldToken = 0;
  readonly #context: SessionContext;
  readonly #incarnation: Buffer;
  readonly #ended = new Scope();
  readonly #abandoned = new Scope();
  readonly #timer: NodeJS.Timeout;
  readonly #holds = new TokenMap<HoldListener>();
  readonly #revocations = new Revocations();
  /** The send time of each unconfirmed keepalive, keyed by its number. */
  readonly #keepAlives = new Map<number, number>();
  #keepAliveSeq = 0;
  #lastKeepAlive: number;
  /** The send time of the last confirmed request, and the cluster time in its response. */
  #confirmed: { sent: number; clusterTime: number };
  #inJeopardy = false;
  /** Whether a hold was revoked. Its work may still be stopping after it has left the session. */
  #hadRevocation = false;

  static async open(context: SessionContext): Promise<Session> {
    const { config, transport, closing } = context;
    const id = Buffer.concat([Buffer.from("priv"), randomBytes(12)]);
    const fields = [id, nanoseconds(config.ttl), nanoseconds(config.grace), context.metadata()];
    const response = await transport.request({ type: Type.Open, fields: () => fields }, closing);
    closing.throwIfAborted();
    checkOutcome(response.fields.struct(3));
    return new Session(context, id, response);
  }

  private constructor(context: SessionContext, id: Buffer, opened: Response) {
    const { config, transport } = context;
    this.ref = [id, opened.fields.number(1)];
    this.publicId = publicIdOf(...this.ref);
    this.commands = new Commands(this, transport, context.clock);
    this.#context = context;
    this.#incarnation = opened.incarnation;
    this.#confirmed = { sent: opened.firstSent, clusterTime: opened.fields.milliseconds(2) };
    this.#lastKeepAlive = opened.firstSent - (Math.random() * config.effectiveTTL) / 10;
    // Timers do not advance during a suspend, so the session polls the clock.
    this.#timer = startTimer(() => this.#tick(), safetyMargin(config.effectiveTTL) / 4);
    // This is the first listener, because failing thousands of waits takes long.
    this.signal.listen(() => {
      for (const hold of this.#holds.values()) hold.end(this.signal.reason);
    });
    transport.listener = this;
    this.#report("open");
  }

  /** Aborts when the session ends. */
  get signal(): Scope {
    return this.#ended;
  }

  /** Aborts when the session is left to its Close request. Running work can delay that. */
  get abandoned(): Scope {
    return this.#abandoned;
  }

  get validUntil(): number {
    return this.#confirmed.sent + validityPeriod(this.#context.config.effectiveTTL);
  }

  /** Whether the client has a connection on which the cluster confirms keepalives or commands. */
  get isResponsive(): boolean {
    const { clock, transport } = this.#context;
    const [oldest = Infinity] = this.#keepAlives.values();
    const silence = clock.now() - Math.max(oldest, transport.progressAt);
    return !this.signal.aborted && transport.connections.length > 0 && silence < MAX_SILENCE;
  }

  /** Ends the session if its deadline has expired, and returns whether it is still open. */
  check(now: number = this.#context.clock.now()): boolean {
    if (now >= this.validUntil) this.markLost("not confirmed by the cluster in time");
    return !this.signal.aborted;
  }

  /**
   * Gives up a session that may still be open in the cluster. Close would release its locks at
   * once, so it is delayed by the safety margin, in which the holders stop their work.
   */
  markLost(reason: string): void {
    const mayHaveWork = this.#holds.size > 0 || this.#hadRevocation;
    this.#lose(reason, mayHaveWork ? safetyMargin(this.#context.config.effectiveTTL) : 0);
  }

  /** Is like `markLost` for a session whose locks the cluster no longer protects. */
  markEnded(reason: string): void {
    this.#lose(reason, 0);
  }

  #lose(reason: string, delay: number): void {
    if (this.signal.aborted) return;
    this.#end(new LockLostError(`session lost: ${reason}`), undefined, delay);
    this.#report("lost");
  }

  addHold(hold: HoldListener): void {
    const revocation = this.#revocations.find(hold.name, hold.token, this.#holds);
    this.#holds.add(hold.token, hold);
    if (revocation) hold.revoke(revocation);
  }

  removeHold(hold: HoldListener): void {
    this.#holds.delete(hold.token, hold);
  }

  handleConnect(connection: Connection): void {
    if (incarnationsDiffer(connection.incarnation, this.#incarnation))
      this.markEnded("the cluster was restored or replaced");
    if (this.check()) this.#sendKeepAlive(connection);
  }

  sendProbe(connection: Connection): void {
    if (this.#keepAlives.size === 0) this.#sendKeepAlive(connection);
  }

  handleMessage(connection: Connection, { type, fields }: Message): void {
    if (type === Type.Reply) this.#checkClusterTime(fields.milliseconds(2));
    if (type === Type.Throttle) this.commands.pacer.throttle(fields.number(0));
    const position = CLUSTER_TIME_FIELD[type];
    if (
      position === undefined ||
      !this.#isOwnRef(fields.struct(0)) ||
      !this.#checkClusterTime(fields.milliseconds(position))
    )
      return;
    switch (type) {
      case Type.KeepAliveResponse:
        this.#handleKeepAliveResponse(connection, fields);
        break;
      case Type.WaitOver:
        this.commands.handleWaitOver(fields.number(1), fields.struct(4));
        break;
      case Type.Nominated:
        void this.commands.handleNominated(fields.number(1), fields.number(3));
        break;
      case Type.SuccessorReady:
        for (const hold of this.#holds.get(fields.number(2))) hold.handleSuccessorReady();
        break;
      case Type.Revoked:
        this.#handleRevoked(fields);
        break;
      case Type.SessionEnded:
        this.markEnded("ended by the cluster");
    }
  }

  /** Throws if the session has ended, either locally or according to the outcome. */
  throwIfEnded(outcome: Fields): void {
    if (outcome.number(0) === Code.SessionUnknown) this.markEnded("ended by the cluster");
    this.signal.throwIfAborted();
  }

  #isOwnRef(ref: Fields): boolean {
    return ref.bytes(0).equals(this.ref[0]) && ref.number(1) === this.ref[1];
  }

  /** Like `check`, but also detects a pause that the local clocks missed, such as a paused VM. */
  #checkClusterTime(clusterTime: number): boolean {
    const { clock, config } = this.#context;
    const confirmed = this.#confirmed;
    const now = clock.now();
    if (
      confirmed.clusterTime > 0 &&
      clusterTime - confirmed.clusterTime > 1.01 * (now - confirmed.sent) + safetyMargin(config.effectiveTTL)
    ) {
      this.markLost("the local clock was paused");
    }
    return this.check(now);
  }

  #tick(): void {
    if (!this.check()) return;
    this.#timer.refresh();
    const { clock, config, transport } = this.#context;
    const now = clock.now();
    const interval = Math.min(config.effectiveTTL / 6, this.commands.pending > 0 ? WAITING_INTERVAL : Infinity);
    if (now - this.#lastKeepAlive >= interval) {
      this.#lastKeepAlive = now;
      for (const connection of transport.connections) this.#sendKeepAlive(connection);
      if (transport.connections.length === 0) transport.startFailover();
    }
    const [oldest = now] = this.#keepAlives.values();
    if (now - oldest >= config.responseTimeout) transport.startFailover();
    const inJeopardy = now - this.#confirmed.sent >= validityPeriod(config.effectiveTTL) / 2;
    if (inJeopardy !== this.#inJeopardy) {
      this.#inJeopardy = inJeopardy;
      this.#report(this.#inJeopardy ? "jeopardy" : "safe");
    }
  }

  #sendKeepAlive(connection: Connection): void {
    this.#keepAlives.set(++this.#keepAliveSeq, this.#context.clock.now());
    connection.send(Type.KeepAlive, [this.ref, this.#keepAliveSeq, 0]);
    this.#context.transport.expectResponse(connection);
  }

  #handleKeepAliveResponse(connection: Connection, response: Fields): void {
    const number = response.number(1);
    const status = response.number(2);
    const sent = this.#keepAlives.get(number);
    if (status === ENDED) this.markEnded("ended by the cluster");
    if (status !== RENEWED || sent === undefined) return;
    this.#confirmed = { sent, clusterTime: response.milliseconds(4) };
    for (const older of this.#keepAlives.keys()) if (older <= number) this.#keepAlives.delete(older);
    const { clock, transport } = this.#context;
    const hadMultiple = transport.connections.length > 1;
    transport.confirm(connection, clock.now() - sent);
    // Send a keepalive now, or the cluster would treat the closing of the other connection as a
    // client disconnect.
    if (hadMultiple) this.#sendKeepAlive(connection);
  }

  #handleRevoked(message: Fields): void {
    const { clock, config } = this.#context;
    const token = message.number(2);
    const grace = message.boolean(6) ? message.milliseconds(7) : 0;
    // The last confirmed keepalive was sent before the break, so the cluster's grace period started
    // after that send time. It is therefore safe to measure the grace period from that time.
    const until = Math.min(clock.now() + grace, this.#confirmed.sent + validityPeriod(Math.max(grace, config.ttl)));
    const revocation = { until, error: readBreak(message) };
    this.#revocations.add(token, revocation);
    this.#revocations.trim(this.#holds, this.commands.pending);
    const revoked = this.#holds.get(token);
    this.#hadRevocation = true;
    for (const hold of revoked) hold.markRevoked(revocation);
    for (const hold of revoked) hold.revoke(revocation);
  }

  /** Ends all holds now, and releases them when `work` has finished. */
  close(reason: LockdError, work?: Promise<void>): void {
    if (!this.check()) return;
    this.isClosing = true;
    // Close could overtake a release, and would then end the hold without its result.
    const isIdle = !work && this.reports.idle;
    this.#end(reason, isIdle ? undefined : Promise.resolve(work).then(() => this.reports.finished()));
  }

  /**
   * Ends all holds now, and releases them after `work` and then `delay`. A delay means that the
   * holds were lost, so they end as expired and their lock-delays apply.
   */
  #end(reason: LockdError, work?: Promise<unknown>, delay = 0): void {
    const { transport } = this.#context;
    stopTimer(this.#timer);
    transport.listener = undefined;
    // Close releases the locks, so it is deferred until the holders have been notified below.
    const close = Promise.resolve(work).then(async () => {
      this.#abandoned.abort(reason);
      if (delay > 0) await sleep(delay, undefined);
      await transport.request({ type: Type.Close, fields: () => [this.ref, delay > 0 ? LOST : null] });
    });
    this.closed = this.#context.background(close).catch(ignore);
    if (!work) this.#abandoned.abort(reason);
    this.#ended.abort(reason);
  }

  #report(state: SessionState): void {
    callLater(() => this.#context.config.onSession?.(state));
  }
}

function publicIdOf(id: Buffer, index: number): string {
  const hash = createHash("sha256").update(id).digest("hex");
  return Buffer.from("publ").toString("hex") + index.toString(16).padStart(16, "0") + hash.slice(0, 8);
}
