import { backoff, onAbort, sleep } from "./abort.js";
import { Acquisition, type LockOptions } from "./acquire.js";
import type { Context } from "./context.js";
import type { Lock } from "./lock.js";
import { type Holder, omitEmpty } from "./views.js";
import type { WatchEvent } from "./watch.js";

/** A leadership that lasts at least this many milliseconds resets the campaign backoff. */
const STABLE_LEADERSHIP = 10_000;

export type CampaignOptions = Pick<LockOptions, "signal" | "value" | "priority" | "lockDelay" | "onQueued">;

export async function* campaign(context: Context, name: string, options: CampaignOptions): AsyncGenerator<Lock, void> {
  const { signal } = options;
  for (let attempt = 0; ; attempt++) {
    {
      await using lock = await new Acquisition(context, name, options).lock();
      using _ = onAbort(signal, () => lock.interrupt(signal?.reason));
      const startTime = context.clock.now();
      yield lock;
      if (context.clock.now() - startTime >= STABLE_LEADERSHIP) attempt = 0;
    }
    await sleep(backoff(attempt), signal);
  }
}

/** Converts the events of a lock, starting with its current state, into leader changes. */
export async function* leaders(events: AsyncIterable<WatchEvent>): AsyncGenerator<Holder | undefined, void> {
  let leader: Holder | undefined;
  let reported: string | undefined;
  let complete = false;
  for await (const event of events) {
    if (event.kind === "resync") {
      leader = undefined;
      complete = false;
    } else if (event.kind === "current") {
      complete = true;
    } else if ((event.kind === "granted" || event.kind === "value") && event.mode === "exclusive") {
      const { identity, host, pid, program, account, traceId, mode, since, value, token } = event;
      leader = { identity, host, pid, ...omitEmpty({ program, account, traceId }), mode, since, value, token };
    } else if (event.kind === "ended" && event.token === leader?.token) {
      leader = undefined;
    }
    const state = leader ? `${leader.token} ${leader.value.toString("base64")}` : "";
    if (complete && state !== reported) {
      reported = state;
      yield leader;
    }
  }
}
