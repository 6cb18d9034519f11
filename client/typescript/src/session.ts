import { randomBytes } from "node:crypto";
import { ignore, Scope } from "./abort.js";
import { margin, reach } from "./clock.js";
import { Commands } from "./commands.js";
import type { SessionState } from "./config.js";
import type { Connection } from "./connection.js";
import type { Context } from "./context.js";
import { LockBrokenError, type LockdError, LockLostError } from "./errors.js";
import { type Revocation, Revocations } from "./revocations.js";
import type { Answer, Listener } from "./transport.js";
import { checkOutcome } from "./views.js";
import { Code, type Fields, type Message, nanoseconds, Type } from "./wire.js";

const RENEWED = 1;
const ENDED = 3;
/** The longest time between KeepAlives while the session waits for a lock. Only they show that its node has gone silent. */
const WAITING_INTERVAL = 500;

/** The position of the cluster time in each message that begins with the life of a session. */
const CLUSTER_TIME: Record<number, number> = {
  [Type.KeepAliveAnswer]: 4,
  [Type.WaitOver]: 3,
  [Type.Revoked]: 5,
  [Type.SessionEnded]: 3,
  [Type.Nominated]: 4,
};

/** What a session tells a lock that is held in it. */
export interface HoldListener {
  name: string;
  token: number;
  revoked(revocation: Revocation): void;
  end(reason: LockdError): void;
}

/** One life of a session: it sends KeepAlives and knows until when its locks are held. Once ended, it stays ended. */
export class Session implements Listener {
  readonly life: readonly [id: Buffer, index: number];
  readonly commands: Commands;
  /** After the end: settles when the cluster has ended the session too, or cannot be asked any more. */
  closed: Promise<unknown> | undefined;
  readonly #context: Context;
  readonly #incarnation: Buffer;
  readonly #ended = new Scope();
  readonly #timer: NodeJS.Timeout;
  readonly #holds = new Set<HoldListener>();
  readonly #revocations = new Revocations();
  /** The send times of unconfirmed KeepAlives, by number. */
  readonly #keepAlives = new Map<number, number>();
  #lastNumber = 0;
  #lastKeepAlive: number;
  /** The send time of the newest confirmed message, and the cluster time of its answer. */
  #confirmed: { sent: number; clusterTime: number };
  #inJeopardy = false;

  static async open(context: Context): Promise<Session> {
    const { config, transport, closing } = context;
    const id = Buffer.concat([Buffer.from("priv"), randomBytes(12)]);
    const fields = [id, nanoseconds(config.ttl), nanoseconds(config.grace), context.metadata()];
    const answer = await transport.request({ type: Type.Open, fields: () => fields }, closing);
    closing.throwIfAborted();
    checkOutcome(answer.fields.struct(3));
    return new Session(context, id, answer);
  }

  private constructor(context: Context, id: Buffer, opened: Answer) {
    const { config, transport } = context;
    this.life = [id, opened.fields.number(1)];
    this.commands = new Commands(this, transport);
    this.#context = context;
    this.#incarnation = opened.incarnation;
    this.#confirmed = { sent: opened.firstSent, clusterTime: opened.fields.milliseconds(2) };
    this.#lastKeepAlive = opened.firstSent - (Math.random() * config.span) / 10;
    // Timers do not count a suspend, so the session polls the clock.
    this.#timer = setInterval(() => this.#tick(), margin(config.span) / 4);
    context.closing.addEventListener("abort", this.#close);
    transport.listener = this;
    this.#report("open");
  }

  /** Aborts when the session ends. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  get validUntil(): number {
    return this.#confirmed.sent + reach(this.#context.config.span);
  }

  /** Ends the session if its time is up, and returns whether it still lives. */
  check(): boolean {
    if (this.#context.clock.now() >= this.validUntil) this.lose("the cluster did not confirm it in time");
    return !this.signal.aborted;
  }

  lose(why: string): void {
    if (this.signal.aborted) return;
    this.#report("lost");
    this.#end(new LockLostError(`the session is lost: ${why}`));
  }

  addHold(hold: HoldListener): void {
    const revocation = this.#revocations.find(hold.name, hold.token, this.#holds);
    this.#holds.add(hold);
    if (revocation) hold.revoked(revocation);
  }

  removeHold(hold: HoldListener): void {
    this.#holds.delete(hold);
  }

  connected(connection: Connection): void {
    if (!connection.incarnation.equals(this.#incarnation)) this.lose("the cluster was restored or replaced");
    if (this.check()) this.#sendKeepAlive(connection);
  }

  received(connection: Connection, { type, fields }: Message): void {
    if (type === Type.Reply) this.#checkClusterTime(fields.milliseconds(2));
    const position = CLUSTER_TIME[type];
    if (position === undefined || !this.#isOwn(fields.struct(0)) || !this.#checkClusterTime(fields.milliseconds(position))) return;
    switch (type) {
      case Type.KeepAliveAnswer:
        this.#keepAliveAnswered(connection, fields);
        break;
      case Type.WaitOver:
        this.commands.waitOver(fields.number(1), fields.struct(4));
        break;
      case Type.Nominated: // This client has nothing to prepare, so the holder need not wait.
        this.commands.run(Type.Ready, [fields.number(1)]).catch(ignore);
        break;
      case Type.Revoked:
        this.#revoked(fields);
        break;
      case Type.SessionEnded:
        this.lose("the cluster has ended it");
    }
  }

  /** Throws if the session has ended, or if the outcome of one of its commands says so. */
  throwIfEnded(outcome: Fields): void {
    if (outcome.number(0) === Code.SessionUnknown) this.lose("the cluster has ended it");
    this.signal.throwIfAborted();
  }

  #isOwn(life: Fields): boolean {
    return life.bytes(0).equals(this.life[0]) && life.number(1) === this.life[1];
  }

  /** Like check, but also notices a pause that no clock of this machine has counted, as a hypervisor can cause. */
  #checkClusterTime(clusterTime: number): boolean {
    const { clock, config } = this.#context;
    const since = this.#confirmed;
    if (since.clusterTime > 0 && clusterTime - since.clusterTime > 1.01 * (clock.now() - since.sent) + margin(config.span)) {
      this.lose("the clock of this machine stood still");
    }
    return this.check();
  }

  #tick(): void {
    if (!this.check()) return;
    const { clock, config, transport } = this.#context;
    const now = clock.now();
    const interval = Math.min(config.span / 6, this.commands.pending > 0 ? WAITING_INTERVAL : Infinity);
    if (now - this.#lastKeepAlive >= interval) {
      this.#lastKeepAlive = now;
      for (const connection of transport.connections) this.#sendKeepAlive(connection);
      if (transport.connections.length === 0) transport.suspect();
    }
    const [oldest = now] = this.#keepAlives.values();
    if (now - oldest >= config.patience) transport.suspect();
    const inJeopardy = now - this.#confirmed.sent >= reach(config.span) / 2;
    if (inJeopardy !== this.#inJeopardy) {
      this.#inJeopardy = inJeopardy;
      this.#report(this.#inJeopardy ? "jeopardy" : "safe");
    }
  }

  #sendKeepAlive(connection: Connection): void {
    this.#keepAlives.set(++this.#lastNumber, this.#context.clock.now());
    connection.send(Type.KeepAlive, [this.life, this.#lastNumber, 0]);
  }

  #keepAliveAnswered(connection: Connection, answer: Fields): void {
    const number = answer.number(1);
    const verdict = answer.number(2);
    const sent = this.#keepAlives.get(number);
    if (verdict === ENDED) this.lose("the cluster has ended it");
    if (verdict !== RENEWED || sent === undefined) return;
    this.#confirmed = { sent, clusterTime: answer.milliseconds(4) };
    for (const older of this.#keepAlives.keys()) if (older <= number) this.#keepAlives.delete(older);
    const { transport } = this.#context;
    const hadTwo = transport.connections.length > 1;
    transport.confirm(connection);
    // The cluster sees the other connection close, and must learn that the client is still there.
    if (hadTwo) this.#sendKeepAlive(connection);
  }

  #revoked(message: Fields): void {
    const { clock, config } = this.#context;
    const token = message.number(2);
    const grace = message.boolean(6) ? message.milliseconds(7) : 0;
    // The last confirmed KeepAlive was sent before the break, so the time that the cluster waits began after it.
    const until = Math.min(clock.now() + grace, this.#confirmed.sent + reach(Math.max(grace, config.ttl)));
    const revocation = { until, error: new LockBrokenError(message.string(1), message.string(8), message.string(9)) };
    this.#revocations.add(token, revocation);
    this.#revocations.trim(this.#holds, this.commands.pending);
    for (const hold of this.#holds) if (hold.token === token) hold.revoked(revocation);
  }

  readonly #close = (): void => this.#end(this.#context.closing.reason);

  #end(reason: LockdError): void {
    const { transport, closing } = this.#context;
    clearInterval(this.#timer);
    closing.removeEventListener("abort", this.#close);
    transport.listener = undefined;
    // Close frees the locks, so it goes out only after the holders were told below.
    const close = Promise.resolve().then(() => transport.request({ type: Type.Close, fields: () => [this.life] }));
    this.closed = this.#context.background(close).catch(ignore);
    this.#ended.abort(reason);
    for (const hold of this.#holds) hold.end(reason);
  }

  #report(state: SessionState): void {
    queueMicrotask(() => this.#context.config.onSession?.(state));
  }
}
