import { backoff, onAbort, sleep } from "./abort.js";
import { Acquisition, type LockOptions } from "./acquire.js";
import type { Context } from "./context.js";
import type { Lock } from "./lock.js";
import type { Holder } from "./views.js";
import type { WatchEvent } from "./watch.js";

/** After each shorter term, the pause before the next campaign grows. */
const STEADY_TERM = 10_000;

export type CampaignOptions = Pick<LockOptions, "signal" | "value" | "priority" | "lockDelay" | "onQueued">;

export async function* campaign(context: Context, name: string, options: CampaignOptions): AsyncGenerator<Lock, void> {
  const { signal } = options;
  for (let shortTerms = 0; ; shortTerms++) {
    {
      await using term = await new Acquisition(context, name, options).lock();
      using _ = onAbort(signal, () => term.interrupt(signal?.reason));
      const began = context.clock.now();
      yield term;
      if (context.clock.now() - began >= STEADY_TERM) shortTerms = 0;
    }
    await sleep(backoff(shortTerms), signal);
  }
}

/** Turns the events of one lock, beginning with its state, into the changes of its leader. */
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
      const { identity, host, pid, mode, since, value, token } = event;
      leader = { identity, host, pid, mode, since, value, token };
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
