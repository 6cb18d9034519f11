import { createRequire } from "node:module";
import { performance } from "node:perf_hooks";
import type * as otel from "@opentelemetry/api";
import { ignore } from "./abort.js";
import { hasCode, LockLostError, messageOf } from "./errors.js";
import { callLater } from "./real-time.js";
import type { Grant, HolderTrace, Mode } from "./views.js";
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

export interface WaitSpan {
  /** The trace context in wire format. */
  trace: Buffer | undefined;
  /** Links the span to the holders' spans. It calls `readHolders` only if the span is recording. */
  queued(ahead: number, readHolders: () => Promise<HolderTrace[]>): void;
  granted(grant: Grant): void;
  failed(error: unknown): void;
}

/**
 * Records spans and metrics with the same names as the Go client. It does nothing unless the
 * application has installed `@opentelemetry/api`.
 */
export class Telemetry {
  readonly #api = sharedAPI();
  #instruments:
    | { provider: otel.MeterProvider; wait: otel.Histogram; hold: otel.Histogram; lost: otel.Counter }
    | undefined;

  currentTrace(): Buffer | undefined {
    return isolated(() => this.#encode(this.#api?.trace.getActiveSpan()));
  }

  startWait(names: readonly string[], mode: Mode): WaitSpan | undefined {
    const api = this.#api;
    const span = api && isolated(() => this.#startWait(api, names, mode));
    if (!span) return undefined;
    let ended = false;
    const end = (record: () => void): void => {
      if (!ended) isolated(record);
      ended = true;
    };
    return {
      trace: span.trace,
      queued: (ahead, readHolders) => callLater(() => isolated(() => span.queued(ahead, readHolders))),
      granted: (grant) => end(() => span.granted(grant)),
      failed: (error) => end(() => span.failed(error)),
    };
  }

  /**
   * Returns the function to call when the hold ends. It ends the span later, so that span
   * processors run after all holds of a session have ended.
   */
  startHold(names: readonly string[], token: number): (reason: unknown) => void {
    const api = this.#api;
    const end = api && isolated(() => this.#startHold(api, names, token));
    return end ? (reason) => callLater(() => isolated(() => end(reason))) : ignore;
  }

  #startWait(api: typeof otel, names: readonly string[], mode: Mode): WaitSpan {
    const startTime = performance.now();
    const attributes = { "lockd.lock.name": [...names], "lockd.lock.mode": mode };
    const span = api.trace.getTracer(SCOPE).startSpan("lockd.lock.wait", { kind: api.SpanKind.CLIENT, attributes });
    const end = (outcome: string): void => {
      this.#metrics(api).wait.record((performance.now() - startTime) / 1000, { "lockd.outcome": outcome });
      span.end();
    };
    return {
      trace: this.#encode(span),
      queued(ahead, readHolders) {
        if (!span.isRecording()) return;
        span.setAttribute("lockd.queue.ahead", ahead);
        readHolders()
          .then((holders) => linkHolders(span, holders))
          .catch(ignore);
      },
      granted({ token, previous }) {
        span.setAttributes({ "lockd.token": token, "lockd.previous": previous.how });
        end("acquired");
      },
      failed(error) {
        const contended = hasCode(error, "not-acquired");
        if (!contended) span.setStatus({ code: api.SpanStatusCode.ERROR, message: messageOf(error) });
        end(contended ? "not_acquired" : "error");
      },
    };
  }

  #startHold(api: typeof otel, names: readonly string[], token: number): (reason: unknown) => void {
    const startTime = performance.now();
    const attributes = { "lockd.lock.name": [...names], "lockd.token": token };
    const span = api.trace.getTracer(SCOPE).startSpan("lockd.lock.hold", { attributes });
    return (reason) => {
      const { hold, lost } = this.#metrics(api);
      hold.record((performance.now() - startTime) / 1000);
      if (hasCode(reason, "lost")) lost.add(1);
      if (reason instanceof LockLostError) span.setStatus({ code: api.SpanStatusCode.ERROR, message: reason.message });
      span.end();
    };
  }

  /**
   * Returns the instruments of the current provider, which may be registered after the client is
   * created.
   */
  #metrics(api: typeof otel) {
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

  #encode(span: otel.Span | undefined): Buffer | undefined {
    const context = span?.spanContext();
    if (!context || !this.#api?.isSpanContextValid(context)) return undefined;
    return Buffer.concat([Buffer.from(context.traceId + context.spanId, "hex"), Uint8Array.of(context.traceFlags)]);
  }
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

function linkHolders(span: otel.Span, holders: HolderTrace[]): void {
  for (const { token, trace } of holders) {
    if (!trace || !span.isRecording()) continue;
    const context = {
      traceId: trace.toString("hex", 0, 16),
      spanId: trace.toString("hex", 16, 24),
      traceFlags: trace.readUInt8(24),
    };
    span.addLink({ context, attributes: { "lockd.link": "blocked_by", "lockd.token": token } });
  }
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
