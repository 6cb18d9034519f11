import { abortable, deferred, ignore, Scope, type Signal } from "./abort.js";
import { hasCode, messageOf } from "./errors.js";
import { IdMap } from "./id-map.js";
import type { Value } from "./msgpack.js";
import { RequestWindow } from "./request-window.js";
import type { Request, Transport } from "./transport.js";
import { Code, type Fields, Type } from "./wire.js";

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
  name: string;
  trace: Buffer | undefined;
  /** Returns the fields that follow the command header. Called for each attempt. */
  fields(): Value[];
  /** Withholds the outcome until the promise resolves. The request can be canceled meanwhile. */
  withhold: Promise<unknown> | undefined;
  onQueued(ahead: number): void;
  /** Prepares for a handover. It never rejects. */
  prepare(): Promise<void>;
  /** Returns an error if the outcome shows that the node ignored part of the request. */
  unsupportedOptionError(outcome: Fields): Error | undefined;
}

/** An Acquire that has no final outcome yet. */
interface Wait {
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
  readonly #session: CommandSession;
  readonly #transport: Transport;
  readonly #window = new RequestWindow();
  readonly #waits = new IdMap<Wait>();

  constructor(session: CommandSession, transport: Transport) {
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
    const seq = this.#window.tryNext(abandoned) ?? (await this.#window.next(abandoned));
    return await this.#runWithSeq(seq, { type, trace, fields: () => fields });
  }

  /**
   * Returns the final outcome of an Acquire. If the signal aborts or the node ignored part of the
   * request, it cancels the request, which releases a grant, and then rejects.
   */
  async acquire(
    { type, name, trace, fields, withhold, onQueued, prepare, unsupportedOptionError }: AcquireCommand,
    signal: Signal,
  ): Promise<Fields> {
    using scope = new Scope(this.#session.signal, signal);
    const seq = this.#window.tryNext(scope) ?? (await this.#window.next(scope));
    const result = deferred<Fields>();
    this.#waits.add(seq, { finish: result.resolve, prepare, nominated: 0 });
    const isQueued = (reply: Fields): boolean => {
      const outcome = reply.struct(3);
      if (outcome.number(0) !== Code.Queued || unsupportedOptionError(outcome)) return false;
      this.#window.acknowledge(seq);
      onQueued(outcome.number(4));
      return true;
    };
    try {
      // The outcome arrives in the reply or in a WaitOver event.
      this.#send(seq, { type, trace, fields, isQueued }, scope).then(result.resolve, result.reject);
      const outcome = await result.promise;
      this.#session.throwIfEnded(outcome);
      const error = unsupportedOptionError(outcome);
      if (error) throw error;
      if (withhold) await abortable(withhold, scope);
      return outcome;
    } catch (error) {
      // Cancel the request unless it is invalid. A rejection applies to one attempt only, so
      // another attempt may have been granted.
      if (scope.aborted || !hasCode(error, "invalid")) await this.#cancel(seq, name);
      throw error;
    } finally {
      scope.abort(null);
      this.#waits.take(seq);
      this.#window.acknowledge(seq);
      this.#window.addSeen(seq);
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

  async #cancel(target: number, name: string): Promise<void> {
    const seq = await this.#window.nextForCancel(target, this.#session.abandoned);
    await this.#runWithSeq(seq, { type: Type.Cancel, fields: () => [target, name] });
  }

  async #runWithSeq(seq: number, request: Request): Promise<Fields> {
    try {
      const outcome = await this.#send(seq, request, this.#session.abandoned);
      this.#session.throwIfEnded(outcome);
      return outcome;
    } catch (error) {
      // End the session, or its keepalives would keep the abandoned lock held.
      if (request.type === Type.Release || request.type === Type.Cancel) this.#session.markLost(messageOf(error));
      throw error;
    } finally {
      this.#window.acknowledge(seq);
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
      const { type, trace } = request;
      return (await this.#transport.request({ type, trace, fields, isQueued }, signal)).fields.struct(3);
    } finally {
      this.#window.addSeen(...seen);
    }
  }
}
