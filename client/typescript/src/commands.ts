import { abortable, ignore, Scope, type Signal } from "./abort.js";
import type { Clock } from "./clock.js";
import { hasCode, messageOf } from "./errors.js";
import { IdMap } from "./id-map.js";
import type { Value } from "./msgpack.js";
import { Pacer } from "./pacer.js";
import { RequestWindow } from "./request-window.js";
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
  async run(type: number, fields: Value[], trace?: Buffer): Promise<Fields> {
    const { abandoned } = this.#session;
    const next = this.pacer.next(abandoned);
    const seq = typeof next === "number" ? next : await next;
    return await this.#runWithSeq(seq, { type, trace, fields: () => fields }, abandoned);
  }

  /**
   * Returns the final outcome of an Acquire. If the signal aborts, it cancels the request, which
   * releases a grant, and then rejects.
   */
  async acquire(
    { type, names, deadline, trace, fields, withhold, onSend, onQueued, prepare }: AcquireCommand,
    signal: Signal,
  ): Promise<Fields> {
    using scope = new Scope(this.#session.signal, signal);
    const next = this.pacer.nextForAcquire(names, deadline, scope);
    const seq = typeof next === "number" ? next : await next;
    const attempts: Attempts = { effective: 0 };
    onSend?.();
    const result = Promise.withResolvers<Fields>();
    this.#waits.add(seq, { seq, name: names[0], finish: result.resolve, prepare, nominated: 0 });
    const isQueued = (reply: Fields): boolean => {
      this.pacer.recordReply(seq);
      const outcome = reply.struct(3);
      if (outcome.number(0) !== Code.Queued) return false;
      this.pacer.acknowledge(seq);
      onQueued(outcome.number(4), outcome.number(3) !== 0);
      return true;
    };
    try {
      // The outcome arrives in the reply or in a WaitOver event.
      this.#send(seq, { type, trace, fields, isQueued, attempts, orderKey: names[0] }, scope).then(
        result.resolve,
        result.reject,
      );
      const outcome = await result.promise;
      this.#session.throwIfEnded(outcome);
      if (withhold) await abortable(withhold, scope);
      return outcome;
    } catch (error) {
      if (scope.aborted) this.pacer.recordGiveUp(seq);
      // Cancel the request unless it is invalid. A rejection applies to one attempt only, so
      // another attempt may have been granted.
      if (scope.aborted || !hasCode(error, "invalid")) await this.#cancel(seq, names[0], attempts);
      throw error;
    } finally {
      scope.abort(null);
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
      this.#send(this.#window.next(), request, this.#session.abandoned).catch(ignore);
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
      const seq = this.#window.isOutstanding(target) ? this.#window.next() : await this.pacer.next(scope);
      await this.#runWithSeq(seq, { type: Type.Cancel, fields: () => [target, name] }, scope);
      this.pacer.recordReply(target);
    } catch (error) {
      if (error !== WITHDRAWN) throw error;
    }
  }

  async #runWithSeq(seq: number, request: Request, signal: Signal): Promise<Fields> {
    try {
      const outcome = await this.#send(seq, request, signal);
      this.#session.throwIfEnded(outcome);
      return outcome;
    } catch (error) {
      // End the session, or its keepalives would keep the abandoned lock held.
      const freesLock = request.type === Type.Release || request.type === Type.Cancel;
      if (freesLock && error !== WITHDRAWN) this.#session.markLost(messageOf(error));
      throw error;
    } finally {
      this.pacer.acknowledge(seq);
    }
  }

  async #send(seq: number, request: Request, signal: Signal): Promise<Fields> {
    let seen = this.#window.takeSeen();
    const fields = () => [[this.#session.ref, seq, Math.min(this.#window.acked, seq - 1), seen], ...request.fields()];
    const isQueued = (reply: Fields): boolean => {
      seen = []; // Any reply shows that the cluster has received the finished waits.
      return request.isQueued?.(reply) ?? false;
    };
    try {
      const { type, trace, attempts, orderKey } = request;
      const response = await this.#transport.request({ type, trace, fields, isQueued, attempts, orderKey }, signal);
      return response.fields.struct(3);
    } finally {
      this.#window.addSeen(...seen);
    }
  }
}
