import type { CallOptions, Context } from "./context.js";
import type { LockdError } from "./errors.js";
import { BaseHold, type Hold, type Names } from "./hold.js";
import type { Revocation } from "./revocations.js";
import type { HoldListener, Session } from "./session.js";
import { checkBytes } from "./validate.js";
import { checkOutcome, type Grant, type Mode } from "./views.js";
import { NO_ID, Type } from "./wire.js";

/** A hold that lasts until it is released, or until the session of its client ends. */
export interface Lock extends Hold {
  /**
   * Aborts with a LockBrokenError when an operator breaks the hold. `signal` aborts later, at the
   * end of the grace period.
   */
  readonly breaking: AbortSignal;
  /** Replaces the value that other clients can read, such as the address of a leader. */
  setValue(value: string | Uint8Array, options?: CallOptions): Promise<void>;
}

/** Identifies a requester within its session. Two locks share an owner only after a re-entry. */
export interface Owner {
  id: number;
  mode: Mode;
}

export class SessionLock extends BaseHold implements Lock, HoldListener {
  readonly #session: Session;
  readonly #owner: Owner;
  readonly #breaking = new AbortController();
  readonly #endSpan: (reason: unknown) => void;
  #revocation: Revocation | undefined;

  constructor(context: Context, names: Names, grant: Grant, session: Session, owner: Owner) {
    super(context, names, grant);
    this.#session = session;
    this.#owner = owner;
    this.#endSpan = context.telemetry.startHold(names, grant.token);
    session.addHold(this);
  }

  get breaking(): AbortSignal {
    return this.#breaking.signal;
  }

  /** Returns the owner of this lock if it belongs to the session. */
  ownerIn(session: Session): Owner | undefined {
    return session === this.#session ? this.#owner : undefined;
  }

  async setValue(value: string | Uint8Array, { signal }: CallOptions = {}): Promise<void> {
    signal?.throwIfAborted();
    this.throwIfEnded();
    await this.context.finish(this.#command(Type.SetValue, NO_ID, checkBytes("value", value)), signal);
  }

  revoke(revocation: Revocation): void {
    if (this.#revocation && this.#revocation.until <= revocation.until) return;
    this.#revocation = revocation;
    this.#breaking.abort(revocation.error);
    this.watchDeadline();
  }

  protected override get validUntil(): number {
    return Math.min(this.#session.validUntil, this.#revocation?.until ?? Infinity);
  }

  protected override check(): void {
    if (this.#revocation && this.context.clock.now() >= this.#revocation.until) this.end(this.#revocation.error);
    if (!this.#session.check()) this.end(this.#session.signal.reason);
  }

  protected override onEnd(reason: LockdError): void {
    this.#session.removeHold(this);
    this.#endSpan(reason);
  }

  protected override async sendRelease(): Promise<void> {
    try {
      await this.#command(Type.Release);
    } catch (error) {
      if (this.#session.check()) throw error; // Otherwise the lock ends with the session.
    }
  }

  async #command(type: number, ...rest: Buffer[]): Promise<void> {
    const outcome = await this.#session.commands.run(
      type,
      [this.name, this.token, ...rest],
      this.context.telemetry.currentTrace(),
    );
    checkOutcome(outcome, this.name);
  }
}
