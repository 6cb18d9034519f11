import { abortable, Scope, type Signal } from "./abort.js";
import type { Context } from "./context.js";
import { LockdError, messageOf } from "./errors.js";
import type { JobParams } from "./job-options.js";
import type { Value } from "./msgpack.js";
import { completedOptionList } from "./option-list.js";
import { checkOutcome, MODES } from "./views.js";
import { Code, NO_ID, Type } from "./wire.js";

/** A run of a job with a schedule. It ensures that a success is recorded, or reported as unrecorded. */
export class ScheduledRun {
  isRecorded = false;
  readonly #context: Context;
  readonly #name: string;
  readonly #token: number;
  readonly #job: JobParams;
  #recorded: Promise<void> | undefined;

  constructor(context: Context, { name, token }: { name: string; token: number }, job: JobParams) {
    this.#context = context;
    this.#name = name;
    this.#token = token;
    this.#job = job;
  }

  /**
   * Resolves when the cluster has recorded the success. `released` is the release that reports it.
   * Unless that resolves to true, the success is reported again without the hold. Later calls return
   * the result of the first.
   */
  record(released: Promise<boolean>): Promise<void> {
    const isConfirmed = released.catch(() => false);
    this.#recorded ??= this.#record(isConfirmed);
    return this.#recorded;
  }

  unrecordedError(cause: unknown): LockdError {
    const problem = "the work is done, but its success is not recorded, so it may run again";
    return new LockdError("unavailable", `${this.#name}: ${problem}: ${messageOf(cause)}`, { cause });
  }

  async #record(isConfirmed: Promise<boolean>): Promise<void> {
    const context = this.#context;
    const duration = this.#job.timeout || context.config.timeout;
    // A closing client still sends the release, so only the timeout ends the wait for it.
    using timeout = context.limit(new Scope(), 0, { duration, mayWait: () => false });
    using scope = new Scope(timeout, context.closing);
    try {
      if (!(await abortable(isConfirmed, timeout))) await this.#reportCompleted(scope);
      this.isRecorded = true;
    } catch (error) {
      throw this.unrecordedError(error);
    }
  }

  async #reportCompleted(signal: Signal): Promise<void> {
    signal.throwIfAborted();
    const context = this.#context;
    const fields = this.#completedFields();
    const sent = context.withSession((session) => session.commands.run(Type.AcquireWithOptions, fields), signal);
    const outcome = await abortable(sent, signal);
    if (outcome.number(0) !== Code.Skipped) checkOutcome(outcome);
  }

  #completedFields(): Value[] {
    return [
      [this.#name],
      MODES.indexOf("exclusive") + 1,
      0, // slots
      0, // wait
      this.#context.newOwner(),
      false, // reentrant
      0, // lock-delay
      NO_ID, // lease
      0, // lease TTL
      null, // value
      null, // metadata
      0, // priority
      0, // count
      0, // parent
      0, // minimum hold time
      completedOptionList(this.#job, this.#token),
    ];
  }
}
