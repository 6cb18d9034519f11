import { abortable, ignore, Scope, type Signal } from "./abort.js";
import type { Clock } from "./clock.js";
import { hasCode, messageOf } from "./errors.js";
import { IdMap } from "./id-map.js";
import type { Value } from "./msgpack.js";
import { Pacer } from "./pacer.js";
import { NO_WAITS, RequestWindow } from "./request-window.js";
import type { Attempts, Request, Transport } from "./transport.js";
import { Code, type Fields, Type } from "./wire.js";

/** The abort reason of a Cancel whose target cannot take effect. */
const WITHDRAWN = Symbol("withdrawn");

/** Keeps the last write of a process within the buffer of its socket. */
const MAX_FINAL_CANCELS = 256;

/** The parts of a session that its commands depend on. */
export interface CommandSession {
  readonly ref: readonly [id: Buffer, index: number];
  readonly signal: Signal;
  readonly abandoned: Signal;
  throwIfEnded(outcome: Fields): void;
  markLost(reason: string): void;
}

export interface AcquireCommand {
  type: number;
  names: readonly [string, ...string[]];
  /** The time at which the request fails if it has not been sent. */
  deadline: number;
  trace: Buffer | undefined;
  /** Returns the fields that follow the command header. Called for each attempt. */
  fields(): Value[];
  /** Withholds the outcome until the promise resolves. The request can be canceled meanwhile. */
  withhold: Promise<unknown> | undefined;
  /** Called before the first attempt. */
  onSend: (() => void) | undefined;
  onQueued(ahead: number, isEmbargoed: boolean): void;
  /** Prepares for a handover. It never rejects. */
  prepare(): Promise<void>;
}

/** An Acquire that has no final outcome yet. */
interface Wait {
  seq: number;
  name: string;
  finish(outcome: Fields): void;
  prepare: AcquireCommand["prepare"];
  /** The log index of the last nomination, or 0. */
  nominated: number;
}

/**
 * Runs each command of a session exactly once. When the session ends, pending commands reject with
 * its abort reason. Releases and cancellations are sent until the session is abandoned.
 */
export class Commands {
  readonly pacer: Pacer;
  readonly #session: CommandSession;
  readonly #transport: Transport;
  readonly #window = new RequestWindow();
  readonly #waits = new IdMap<Wait>();

  constructor(session: CommandSession, transport: Transport, clock: Clock) {
    this.pacer = new Pacer(this.#window, clock, () => transport.connections.length > 0);
    this.#session = session;
    this.#transport = transport;
  }

  /** The number of Acquire requests that have no final outcome yet. */
  get pending(): number {
    return this.#waits.size;
  }

  /** Runs a command other than Acquire and returns its outcome. */
  run(type: number, fields: Value[], trace?: Buffer): Promise<Fields> {
    return this.#run({ type, trace, fields: () => fields }, this.#session.abandoned);
  }

  /**
   * Returns the final outcome of an Acquire. If the signal aborts, it cancels the request, which
   * releases a grant, and then rejects.
   */
  async acquire(acquire: AcquireCommand, signal: Signal): Promise<Fields> {
    const { type, names, deadline, trace, fields, withhold, prepare } = acquire;
    using scope = new Scope(this.#session.signal, signal);
    const next = this.pacer.nextForAcquire(names, deadline, scope);
    const seq = typeof next === "number" ? next : await next;
    const attempts: Attempts = { effective: 0 };
    acquire.onSend?.();
    const result = Promise.withResolvers<Fields>();
    this.#waits.add(seq, { seq, name: names[0], finish: result.resolve, prepare, nominated: 0 });
    const isQueued = (reply: Fields): boolean => {
      this.pacer.recordReply(seq);
      const outcome = reply.struct(3);
      if (outcome.number(0) !== Code.Queued) return false;
      this.pacer.acknowledge(seq);
      acquire.onQueued(outcome.number(4), outcome.number(3) !== 0);
      return true;
    };
    const command = this.#command(seq, { type, trace, fields, isQueued, attempts, orderKey: names[0] });
    try {
      // The outcome arrives in the reply or in a WaitOver event.
      this.#transport.request(command, scope).then(({ fields }) => result.resolve(fields.struct(3)), result.reject);
      const outcome = await result.promise;
      this.#session.throwIfEnded(outcome);
      if (withhold) await abortable(withhold, scope);
      return outcome;
    } catch (error) {
      command.end();
      if (scope.aborted) this.pacer.recordGiveUp(seq);
      // Cancel the request unless it is invalid. A rejection applies to one attempt only, so
      // another attempt may have been granted.
      if (scope.aborted || !hasCode(error, "invalid")) await this.#cancel(seq, names[0], attempts);
      throw error;
    } finally {
      scope.abort(null);
      command.end();
      this.#waits.take(seq);
      this.pacer.acknowledge(seq);
      this.#window.addSeen(seq);
    }
  }

  /**
   * Sends a Cancel for each pending Acquire without yielding, because the process is exiting. A
   * grant to such a request would hide the outcome of the previous hold, or leave a lease behind.
   */
  cancelWaits(): void {
    for (const { seq, name } of this.#waits.values().slice(0, MAX_FINAL_CANCELS)) {
      const request = { type: Type.Cancel, fields: () => [seq, name] };
      this.#transport.request(this.#command(this.#window.next(), request), this.#session.abandoned).catch(ignore);
    }
  }

  handleWaitOver(seq: number, outcome: Fields): void {
    this.#waits.get(seq)?.finish(outcome);
  }

  /** Prepares a nominated request, and then reports to the holder that it is ready. */
  async handleNominated(seq: number, index: number): Promise<void> {
    const wait = this.#waits.get(seq);
    if (!wait || index <= wait.nominated) return; // Each connection delivers the event.
    wait.nominated = index;
    await wait.prepare();
    // Errors are ignored because the holder's wait has a timeout.
    if (this.#waits.get(seq)) await this.run(Type.Ready, [seq]).catch(ignore);
  }

  /** Cancels an Acquire, unless all its attempts fail without effect first. */
  async #cancel(target: number, name: string, attempts: Attempts): Promise<void> {
    using scope = new Scope(this.#session.abandoned);
    scope.throwIfAborted();
    if (attempts.effective === 0) return;
    attempts.onNoEffect = () => scope.abort(WITHDRAWN);
    try {
      // An outstanding target may be blocking the window.
      const seq = this.#window.isOutstanding(target) ? this.#window.next() : undefined;
      await this.#run({ type: Type.Cancel, fields: () => [target, name] }, scope, seq);
      this.pacer.recordReply(target);
    } catch (error) {
      if (error !== WITHDRAWN) throw error;
    }
  }

  /** Runs a command once the window has room, unless a sequence number is `reserved` for it. */
  async #run(request: Request, signal: Signal, reserved?: number): Promise<Fields> {
    const next = reserved ?? this.pacer.next(signal);
    const seq = typeof next === "number" ? next : await next;
    const command = this.#command(seq, request);
    try {
      const outcome = (await this.#transport.request(command, signal)).fields.struct(3);
      this.#session.throwIfEnded(outcome);
      return outcome;
    } catch (error) {
      // End the session, or its keepalives would keep the abandoned lock held.
      const freesLock = request.type === Type.Release || request.type === Type.Cancel;
      if (freesLock && error !== WITHDRAWN) this.#session.markLost(messageOf(error));
      throw error;
    } finally {
      command.end();
      this.pacer.acknowledge(seq);
    }
  }

  #command(seq: number, request: Request): Command {
    return new Command(this.#session.ref, this.#window, seq, request);
  }
}

/** A request with the header of a command. */
class Command implements Request {
  readonly type: number;
  readonly trace: Buffer | undefined;
  readonly attempts: Attempts | undefined;
  readonly orderKey: string | undefined;
  readonly #ref: Value;
  readonly #window: RequestWindow;
  readonly #seq: number;
  readonly #request: Request;
  /** The finished waits that the command reports, until the cluster has received them. */
  #seen: readonly number[];

  constructor(ref: Value, window: RequestWindow, seq: number, request: Request) {
    this.type = request.type;
    this.trace = request.trace;
    this.attempts = request.attempts;
    this.orderKey = request.orderKey;
    this.#ref = ref;
    this.#window = window;
    this.#seq = seq;
    this.#request = request;
    this.#seen = window.takeSeen();
  }

  fields(): Value[] {
    const header = [this.#ref, this.#seq, Math.min(this.#window.acked, this.#seq - 1), this.#seen];
    return this.#request.fields().toSpliced(0, 0, header);
  }

  isQueued(reply: Fields): boolean {
    this.#seen = NO_WAITS; // Any reply shows that the cluster has received the finished waits.
    return this.#request.isQueued?.(reply) ?? false;
  }

  /** Leaves the waits that no reply has confirmed to a later command. */
  end(): void {
    for (const wait of this.#seen) this.#window.addSeen(wait);
    this.#seen = NO_WAITS;
  }
}
