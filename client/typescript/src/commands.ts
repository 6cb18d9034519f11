import { deferred, Scope } from "./abort.js";
import { hasCode, messageOf } from "./errors.js";
import type { Value } from "./msgpack.js";
import { Sequence } from "./sequence.js";
import type { Session } from "./session.js";
import type { Request, Transport } from "./transport.js";
import { Code, type Fields, Type } from "./wire.js";

export interface AcquireCommand {
  name: string;
  trace: Buffer | undefined;
  /** The fields after `request`. Called for each copy. */
  fields(): Value[];
  onQueued(ahead: number): void;
  /** Returns an error if the outcome shows that the node ignored part of the request. */
  ignored(outcome: Fields): Error | undefined;
}

/** Runs the commands of one session, each exactly once. All reject with the session's reason when it ends. */
export class Commands {
  readonly #session: Session;
  readonly #transport: Transport;
  readonly #sequence = new Sequence();
  readonly #waits = new Map<number, (outcome: Fields) => void>();

  constructor(session: Session, transport: Transport) {
    this.#session = session;
    this.#transport = transport;
  }

  /** The number of Acquire requests that have no final outcome yet. */
  get pending(): number {
    return this.#waits.size;
  }

  /** Runs any command but Acquire, and returns its outcome. */
  async run(type: number, fields: Value[], trace?: Buffer): Promise<Fields> {
    return await this.#runAs(await this.#sequence.next(this.#session.signal), { type, trace, fields: () => fields });
  }

  /**
   * Returns the final outcome of an Acquire. If the signal aborts or the node ignored part of the
   * request, it cancels the request, which releases a grant, and then rejects.
   */
  async acquire({ name, trace, fields, onQueued, ignored }: AcquireCommand, signal: AbortSignal): Promise<Fields> {
    using scope = new Scope(this.#session.signal, signal);
    const seq = await this.#sequence.next(scope.signal);
    const waitOver = deferred<Fields>();
    this.#waits.set(seq, waitOver.resolve);
    const isQueued = (reply: Fields): boolean => {
      const outcome = reply.struct(3);
      if (outcome.number(0) !== Code.Queued || ignored(outcome)) return false;
      this.#sequence.acknowledge(seq);
      onQueued(outcome.number(4));
      return true;
    };
    try {
      const outcome = await Promise.race([
        this.#send(seq, { type: Type.Acquire, trace, fields, isQueued }, scope.signal),
        waitOver.promise,
      ]);
      this.#session.throwIfEnded(outcome);
      const error = ignored(outcome);
      if (error) throw error;
      return outcome;
    } catch (error) {
      // A refusal speaks of one copy only. Unless the request itself is invalid, another copy may have been granted.
      if (scope.signal.aborted || !hasCode(error, "invalid")) await this.#cancel(seq, name);
      throw error;
    } finally {
      scope.abort(null);
      this.#waits.delete(seq);
      this.#sequence.acknowledge(seq);
      this.#sequence.addSeen(seq);
    }
  }

  waitOver(seq: number, outcome: Fields): void {
    this.#waits.get(seq)?.(outcome);
  }

  async #cancel(target: number, name: string): Promise<void> {
    const seq = await this.#sequence.nextForCancel(target, this.#session.signal);
    await this.#runAs(seq, { type: Type.Cancel, fields: () => [target, name] });
  }

  async #runAs(seq: number, request: Request): Promise<Fields> {
    try {
      const outcome = await this.#send(seq, request, this.#session.signal);
      this.#session.throwIfEnded(outcome);
      return outcome;
    } catch (error) {
      // Otherwise the KeepAlives would keep a lock alive that nobody uses.
      if (request.type === Type.Release || request.type === Type.Cancel) this.#session.lose(messageOf(error));
      throw error;
    } finally {
      this.#sequence.acknowledge(seq);
    }
  }

  async #send(seq: number, request: Request, signal: AbortSignal): Promise<Fields> {
    let seen = this.#sequence.takeSeen();
    const fields = () => [[this.#session.life, seq, Math.min(this.#sequence.acked, seq - 1), seen], ...request.fields()];
    const isQueued = (reply: Fields): boolean => {
      seen = []; // Any reply shows that the cluster has read the list.
      return request.isQueued?.(reply) ?? false;
    };
    try {
      return (await this.#transport.request({ ...request, fields, isQueued }, signal)).fields.struct(3);
    } finally {
      this.#sequence.addSeen(...seen);
    }
  }
}
