import { AsyncLocalStorage } from "node:async_hooks";
import { Scope } from "./abort.js";
import type { Client } from "./client.js";
import { Clock } from "./clock.js";
import { borrowDefaultClient } from "./default-client.js";
import type { Duration } from "./duration.js";
import { hasCode, LockdError } from "./errors.js";
import { type Lock, SessionLock } from "./lock.js";
import { type LockOptions, resolveLockParams } from "./lock-options.js";
import { boolean, checkOptions, type Signature, typeName, unchecked } from "./options.js";
import { checkDuration, checkName, invalid, rejectGenerator } from "./validate.js";

/** Long enough for the cluster to elect a new leader. */
const MAX_DEFAULT_TIMEOUT = 10_000;
const MAX_AT_LEAST = 30 * 86_400_000;

const SIGNATURE: Signature = {
  call: "runOnce",
  usage: 'runOnce(name, { atLeast: "50s" }, job)',
  rules: {
    atLeast: unchecked,
    timeout: unchecked,
    client: unchecked,
    retryFailed: boolean,
    wait: unchecked,
    atMost: unchecked,
    expectEvery: unchecked,
  },
};

/** Options for `runOnce`. */
export interface RunOnceOptions extends Pick<LockOptions, "atMost" | "expectEvery"> {
  /**
   * How long the lock stays unavailable after the start of a run, even if the job fails. It should
   * be more than twice the clock skew between the replicas, and shorter than the job's interval. If
   * it is 0, the lock only prevents overlapping runs. A number is in milliseconds, and must otherwise
   * be at least 1000.
   */
  atLeast: Duration;
  /**
   * Makes `atLeast` apply only if the job succeeds, so that another call can repeat a failed run. A
   * success that could not be reported is also repeated. `atLeast` then counts from the call
   * instead of the start of the run.
   */
  retryFailed?: boolean | undefined;
  /**
   * How long a call stands by while the job runs elsewhere. The call runs the job if that run
   * fails, and is skipped if it succeeds, the time passes or the client shuts down. A standby keeps
   * the process alive, so pass `client` to end it with `shutdown`. The option requires
   * `retryFailed`. Default: 0.
   */
  wait?: Duration | undefined;
  /**
   * How long a call waits for the cluster, in addition to `wait`. It must be shorter than
   * `atLeast`. The client's own timeout also applies. Default: half of `atLeast`, up to 10 seconds.
   */
  timeout?: Duration | undefined;
  /**
   * The client to use. Default: a client that the LOCKD_* environment variables configure, and that
   * is open only while a job is running.
   */
  client?: Client | undefined;
}

/** A method decorator. It works with and without the experimentalDecorators compiler option. */
export interface RunOnceDecorator {
  (target: object, key: string | symbol, descriptor: PropertyDescriptor): PropertyDescriptor;
  <Method extends (...args: never[]) => Promise<unknown>>(method: Method, context: ClassMethodDecoratorContext): Method;
}

type Job = (this: unknown, ...args: unknown[]) => unknown;

interface Settings {
  request: LockOptions;
  wait: number;
  timeout: number;
  client: Client | undefined;
}

const running = new AsyncLocalStorage<Lock>();

/**
 * Wraps a job so that it runs on only one of the replicas that call it. The wrapper passes on `this`
 * and its arguments. `name` is the name of the lock, or a function that computes the name from
 * them.
 *
 * A call resolves to undefined without running the job if the job is running or has started within
 * `atLeast`. It rejects with `unavailable` if the cluster does not respond in time, and with a
 * LockLostError if the lock was lost while the job ran. As with `Client.withLock`, an error from
 * the job takes precedence, even an AbortError. The job gets its fencing token and its AbortSignal
 * from `currentLock`.
 */
export function runOnce<This, Args extends unknown[], Result>(
  name: string | ((this: This, ...args: Args) => string),
  options: RunOnceOptions,
  job: (this: This, ...args: Args) => Result,
): (this: This, ...args: Args) => Promise<Awaited<Result> | undefined>;
/** Returns a decorator that applies `runOnce` to a method. */
export function runOnce(name: string | ((...args: never[]) => string), options: RunOnceOptions): RunOnceDecorator;
export function runOnce(name: unknown, options: RunOnceOptions, ...rest: unknown[]): unknown {
  const nameOf = (typeof name === "function" ? name : constant(checkName(name as string))) as Job;
  const settings = resolveSettings(checkOptions(SIGNATURE, options, rest.slice(1)));
  const wrap = (input: unknown): Job => {
    const job = checkJob(input);
    const wrapper: Job = async function (...args) {
      return await run(checkName(nameOf.apply(this, args) as string), settings, () => job.apply(this, args));
    };
    copyMetadata(job, wrapper);
    return wrapper;
  };
  if (rest.length > 0) return wrap(rest[0]);
  return (target: unknown, context?: { kind?: unknown }, descriptor?: PropertyDescriptor) => {
    if (typeof descriptor?.value === "function") return { ...descriptor, value: wrap(descriptor.value) };
    if (context?.kind === "method") return wrap(target);
    throw new LockdError(
      "invalid",
      "runOnce without a job can only decorate a method: use runOnce(name, options, job)",
    );
  };
}

/**
 * Returns the lock of the `runOnce` job that is running. It throws outside such a job. Call it at
 * the start of the job, because a listener or a shared queue can run in the context of another job.
 */
export function currentLock(): Lock {
  const lock = running.getStore();
  if (!lock) throw new LockdError("invalid", "currentLock must be called from a job that is wrapped with runOnce");
  return lock;
}

async function run(name: string, { request, wait, timeout, client }: Settings, job: () => unknown): Promise<unknown> {
  const expired = new AbortController();
  using timer = new Scope();
  const limit = Math.max(wait, timeout);
  const late = () => new LockdError("unavailable", `${name}: the cluster did not respond within ${limit} ms`);
  timer.after(wait + timeout, () => expired.abort(late()));
  const clock = new Clock();
  const start = clock.now();
  using borrowed = client ? { client, [Symbol.dispose]() {} } : await borrowDefaultClient(expired.signal);
  let started = false;
  let isStandby = false;
  const onQueued = (): void => {
    isStandby = true;
  };
  const work = (lock: Lock) => {
    // If the event loop was blocked, the response can arrive before the overdue timer fires.
    if (clock.now() - start > (isStandby ? wait : limit)) {
      lock.setResult({ outcome: "interrupted" });
      if (wait > 0 && lock instanceof SessionLock) lock.markUnused();
      if (isStandby) return undefined;
      throw late();
    }
    started = true;
    timer.abort(null);
    return running.run(lock, job);
  };
  try {
    const options = { ...request, wait, onQueued: wait > 0 ? onQueued : undefined, signal: expired.signal };
    return await borrowed.client.withLock(name, work, options);
  } catch (error) {
    const isSkipped = hasCode(error, "not-acquired", "already-held") || (isStandby && hasCode(error, "closed"));
    if (started || !isSkipped) throw error;
    return undefined;
  }
}

function resolveSettings(options: RunOnceOptions): Settings {
  const { client, retryFailed, atMost, expectEvery } = options;
  if (client !== undefined && typeof client?.withLock !== "function")
    throw invalid("client type", typeName(client), "a Client");
  const atLeast = checkDuration("atLeast", options.atLeast, 0, MAX_AT_LEAST);
  for (const key of ["atLeast", "atMost", "wait"] as const) requireUnit(key, options[key]);
  const request = { atLeast: atLeast || undefined, retryFailed, atMost, expectEvery };
  resolveLockParams(request); // Reports mistakes before the first run.
  const wait = checkDuration("wait", options.wait ?? 0);
  if (wait > 0 && !retryFailed) throw invalid("wait", options.wait, "retryFailed as well, or the job would run twice");
  const timeout =
    options.timeout === undefined
      ? Math.min(atLeast / 2 || MAX_DEFAULT_TIMEOUT, MAX_DEFAULT_TIMEOUT)
      : checkDuration("timeout", options.timeout, 1);
  // A request that is delayed for longer than atLeast could repeat a completed run.
  if (atLeast > 0 && timeout >= atLeast) throw invalid("timeout", options.timeout, "less than atLeast");
  return { request, wait, timeout, client };
}

/** Rejects a number that was almost certainly meant as seconds. */
function requireUnit(label: string, value: Duration | undefined): void {
  if (typeof value === "number" && value > 0 && value < 1000)
    throw invalid(label, value, `a unit for numbers below 1000, as in "${value}s" or "${value}ms"`);
}

function checkJob(job: unknown): Job {
  if (typeof job !== "function") throw invalid("job", job, "a function");
  rejectGenerator("job", job);
  return job as Job;
}

function constant(name: string): () => string {
  return () => name;
}

/** The functions that the reflect-metadata package adds to Reflect. */
interface ReflectMetadata {
  getOwnMetadataKeys?(target: object): unknown[];
  getOwnMetadata(key: unknown, target: object): unknown;
  defineMetadata(key: unknown, value: unknown, target: object): void;
}

/**
 * Copies the name, the arity and any reflect-metadata entries of a function. NestJS stores the
 * schedule of a method in such entries, so the order of the decorators would otherwise matter.
 */
function copyMetadata(from: Job, to: Job): void {
  Object.defineProperties(to, { name: { value: from.name }, length: { value: from.length } });
  const reflect = Reflect as unknown as ReflectMetadata;
  for (const key of reflect.getOwnMetadataKeys?.(from) ?? []) {
    reflect.defineMetadata(key, reflect.getOwnMetadata(key, from), to);
  }
}
