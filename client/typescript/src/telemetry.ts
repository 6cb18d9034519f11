import { createRequire } from "node:module";
import { performance } from "node:perf_hooks";
import type * as otel from "@opentelemetry/api";
import { ignore } from "./abort.js";
import { hasCode, LockdError, LockLostError, messageOf } from "./errors.js";
import { callLater } from "./real-time.js";
import type { Result } from "./result.js";
import { type Blocker, type Grant, type Mode, TRACE_SIZE } from "./views.js";
import { warnOnce } from "./warnings.js";

const SCOPE = "lockd";
const SECONDS = {
  unit: "s",
  advice: {
    explicitBucketBoundaries: [
      0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 600, 3600,
    ],
  },
};

interface TracedSession {
  readonly publicId: string;
}

// No export may mention an OpenTelemetry type, because applications compile without that package.

/** The span of a request for a lock or lease. Its methods never throw. */
export interface WaitSpan {
  /** The trace context in wire format. */
  readonly trace: Buffer | undefined;
  /** Records the queue position. It calls `readHolders` only if the span is recording. */
  queued(ahead: number, readHolders: () => Promise<Blocker[]>): void;
  /** Records the final response to the request. */
  answered(session: TracedSession, blockers: Blocker[]): void;
  granted(grant: Grant): void;
  failed(error: unknown): void;
  /** Starts the span of the granted hold. Its parent is the caller's span, or else the wait span. */
  startHold(name: string, token: number, session: TracedSession): HoldSpan | undefined;
}

/** The span that lasts from a grant until the end of the hold. */
export interface HoldSpan {
  /** The trace context in wire format, or undefined if the span is not recorded. */
  readonly trace: Buffer | undefined;
  /** Runs a function with this span as the active span. */
  run<T>(work: () => T): T;
  /** Notes the end of the hold without running application code. `end` must follow. */
  stop(reason: LockdError, pendingBreak: LockdError | undefined): void;
  /** Records the hold and runs the span processors. Only the first call has an effect. */
  end(result: Result | undefined): void;
}

interface Instruments {
  provider: otel.MeterProvider;
  wait: otel.Histogram;
  hold: otel.Histogram;
  lost: otel.Counter;
}

/** The functions that spans need from the telemetry of their client. */
interface Recorder {
  api: typeof otel;
  metrics(): Instruments;
}

/**
 * Records spans and metrics with the same names as the Go client. It does nothing unless the
 * application has installed `@opentelemetry/api`.
 */
export class Telemetry {
  readonly #api = sharedAPI();
  #instruments: Instruments | undefined;

  currentTrace(): Buffer | undefined {
    const api = this.#api;
    return api && isolated(() => encodeTrace(api, api.trace.getActiveSpan()));
  }

  startWait(names: readonly string[], mode: Mode): WaitSpan | undefined {
    const api = this.#api;
    return api && isolated(() => new RecordedWait({ api, metrics: () => this.#metrics(api) }, names, mode));
  }

  /**
   * Returns the instruments of the current provider, which may be registered after the client is
   * created.
   */
  #metrics(api: typeof otel): Instruments {
    const provider = api.metrics.getMeterProvider();
    if (this.#instruments?.provider !== provider) {
      const meter = provider.getMeter(SCOPE);
      this.#instruments = {
        provider,
        wait: meter.createHistogram("lockd.client.lock.wait.duration", SECONDS),
        hold: meter.createHistogram("lockd.client.lock.hold.duration", SECONDS),
        lost: meter.createCounter("lockd.client.lock.lost"),
      };
    }
    return this.#instruments;
  }
}

class RecordedWait implements WaitSpan {
  readonly trace: Buffer | undefined;
  readonly #recorder: Recorder;
  readonly #startTime = performance.now();
  readonly #attributes: otel.Attributes;
  readonly #span: otel.Span | undefined;
  #session: TracedSession | undefined;
  #blockers: Blocker[] = [];
  /** The holders at the start of the wait. They replace the blockers if the node lists none. */
  #holders: Blocker[] = [];
  #ended = false;

  constructor(recorder: Recorder, names: readonly string[], mode: Mode) {
    const { api } = recorder;
    this.#recorder = recorder;
    this.#attributes = { "lockd.lock.name": names[0], "lockd.lock.mode": mode };
    if (names.length > 1) this.#attributes["lockd.lock.names"] = [...names];
    this.#span = tracerOf(api)?.startSpan("lockd.lock.wait", {
      kind: api.SpanKind.CLIENT,
      attributes: this.#attributes,
    });
    this.trace = encodeTrace(api, this.#span);
  }

  queued(ahead: number, readHolders: () => Promise<Blocker[]>): void {
    const record = async (): Promise<void> => {
      if (!this.#span?.isRecording()) return;
      this.#span.setAttribute("lockd.queue.ahead", ahead);
      const { trace, context } = this.#recorder.api;
      this.#holders = await context.with(trace.setSpan(context.active(), this.#span), readHolders);
    };
    callLater(() => record().catch(ignore));
  }

  answered(session: TracedSession, blockers: Blocker[]): void {
    this.#session = session;
    this.#blockers = blockers;
  }

  granted({ token, previous }: Grant): void {
    this.#end("acquired", (span) => {
      describeGrant(span, token, this.#session);
      span.setAttribute("lockd.previous", previous.how);
    });
  }

  failed(error: unknown): void {
    if (hasCode(error, "not-acquired")) this.#end("not_acquired", ignore);
    else this.#end("error", ignore, () => markFailed(this.#recorder.api, this.#span, waitErrorType(error), error));
  }

  startHold(name: string, token: number, session: TracedSession): HoldSpan | undefined {
    const { api } = this.#recorder;
    const { trace, context } = api;
    return isolated(() => {
      const tracer = tracerOf(api);
      if (!tracer) return new RecordedHold(this.#recorder, undefined);
      const active = context.active();
      const caller = trace.getSpanContext(active);
      const hasCaller = caller && trace.isSpanContextValid(caller);
      const parent = hasCaller || !this.#span ? active : trace.setSpan(active, this.#span);
      const attributes = { ...this.#attributes, "lockd.lock.name": name }; // The request may name a pool.
      const span = tracer.startSpan("lockd.lock.hold", { attributes }, parent);
      if (span.isRecording()) describeGrant(span, token, session);
      return new RecordedHold(this.#recorder, span);
    });
  }

  #end(outcome: string, describe: (span: otel.Span) => void, markFailure?: () => otel.Attributes): void {
    if (this.#ended) return;
    this.#ended = true;
    const span = this.#span;
    isolated(() => {
      const attributes = { "lockd.outcome": outcome, ...markFailure?.() };
      this.#recorder.metrics().wait.record((performance.now() - this.#startTime) / 1000, attributes);
      if (span?.isRecording()) {
        describe(span);
        span.setAttributes(attributes);
        for (const blocker of this.#blockers.length > 0 ? this.#blockers : this.#holders) linkBlocker(span, blocker);
      }
      span?.end();
    });
  }
}

class RecordedHold implements HoldSpan {
  readonly trace: Buffer | undefined;
  readonly #recorder: Recorder;
  readonly #startTime = performance.now();
  readonly #span: otel.Span | undefined;
  /** Set between `stop` and `end`. */
  #stopped: { time: number; reason: LockdError; pendingBreak: LockdError | undefined } | undefined;

  constructor(recorder: Recorder, span: otel.Span | undefined) {
    this.#recorder = recorder;
    this.#span = span;
    this.trace = span?.isRecording() ? encodeTrace(recorder.api, span) : undefined;
  }

  run<T>(work: () => T): T {
    const { trace, context } = this.#recorder.api;
    return this.#span ? context.with(trace.setSpan(context.active(), this.#span), work) : work();
  }

  stop(reason: LockdError, pendingBreak: LockdError | undefined): void {
    this.#stopped = { time: performance.now(), reason, pendingBreak };
  }

  end(result: Result | undefined): void {
    if (!this.#stopped) return;
    const { time, reason, pendingBreak } = this.#stopped;
    this.#stopped = undefined;
    const loss = reason instanceof LockLostError ? reason : undefined;
    const outcome = loss ? "interrupted" : result?.outcome;
    const cause = loss ?? pendingBreak;
    const unfinished = outcome === "succeeded" ? undefined : outcome;
    const errorType = cause ? "lost" : unfinished;
    isolated(() => {
      const { hold, lost } = this.#recorder.metrics();
      const attributes = errorType && markFailed(this.#recorder.api, this.#span, errorType, cause ?? errorType);
      hold.record((time - this.#startTime) / 1000, attributes);
      if (hasCode(reason, "lost")) lost.add(1);
      if (outcome) this.#span?.setAttribute("lockd.outcome", outcome);
      this.#span?.end(time);
    });
  }
}

/**
 * Returns a tracer if there is a tracer provider, or a trace context to propagate. Many applications
 * have the API only because another package depends on it.
 */
function tracerOf(api: typeof otel): otel.Tracer | undefined {
  const tracers = api.trace.getTracerProvider();
  if (!(tracers instanceof api.ProxyTracerProvider)) return tracers.getTracer(SCOPE);
  return tracers.getDelegateTracer(SCOPE) ?? (api.trace.getActiveSpan() && tracers.getTracer(SCOPE));
}

/** Gives a span an error status and an `error.type`, and returns the attribute for the measurement. */
function markFailed(api: typeof otel, span: otel.Span | undefined, errorType: string, cause: unknown): otel.Attributes {
  const attributes = { "error.type": errorType };
  span?.setAttributes(attributes);
  span?.setStatus({ code: api.SpanStatusCode.ERROR, message: messageOf(cause) });
  return attributes;
}

/** Returns the class of a request's error. Only the reason of the caller's signal has none. */
function waitErrorType(error: unknown): string {
  const kind = error instanceof LockdError || error instanceof DOMException ? Reflect.get(error, "kind") : undefined;
  return kind ?? "canceled";
}

function describeGrant(span: otel.Span, token: number, session: TracedSession | undefined): void {
  span.setAttribute("lockd.token", token);
  if (session) span.setAttribute("lockd.session.id", session.publicId);
}

/** Returns undefined for an invalid context. The API's own check would read each ID a second time. */
function encodeTrace(api: typeof otel, span: otel.Span | undefined): Buffer | undefined {
  const context = span?.spanContext();
  if (!context || context.traceId === api.INVALID_TRACEID || context.spanId === api.INVALID_SPANID) return undefined;
  const trace = Buffer.allocUnsafe(TRACE_SIZE);
  const length = trace.write(context.traceId + context.spanId, "hex");
  trace[length] = context.traceFlags;
  return length === TRACE_SIZE - 1 ? trace : undefined;
}

/** Calls into the application's telemetry, whose exceptions must not affect a lock. */
function isolated<T>(record: () => T): T | undefined {
  try {
    return record();
  } catch (error) {
    warnOnce(`record telemetry: ${messageOf(error)}`, "LOCKD_TELEMETRY_FAILED");
    return undefined;
  }
}

function linkBlocker(span: otel.Span, { token, trace, blocked }: Blocker): void {
  if (!trace) return;
  const context = {
    traceId: trace.toString("hex", 0, 16),
    spanId: trace.toString("hex", 16, 24),
    traceFlags: trace.readUInt8(24),
    isRemote: true,
  };
  const attributes: otel.Attributes = { "lockd.link": "blocked_by", "lockd.token": token };
  if (blocked !== undefined) attributes["lockd.blocked_seconds"] = blocked / 1000;
  span.addLink({ context, attributes });
}

let loaded: { api: typeof otel | undefined } | undefined;

/** Loads the API only for the first client, because the search blocks the event loop. */
function sharedAPI(): typeof otel | undefined {
  loaded ??= { api: loadAPI() };
  return loaded.api;
}

/**
 * Loads the OpenTelemetry API if it is installed. It resolves from the main program first, because
 * a linked package cannot resolve the application's modules.
 */
function loadAPI(): typeof otel | undefined {
  for (const fromMain of [true, false]) {
    try {
      return createRequire(fromMain ? (process.argv[1] ?? "") : import.meta.url)("@opentelemetry/api");
    } catch {
      // Try the next location.
    }
  }
  return undefined;
}
