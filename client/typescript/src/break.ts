import type { CallOptions, Context } from "./context.js";
import type { Duration } from "./duration.js";
import { LockBrokenError, LockdError } from "./errors.js";
import { checkBytes, checkDuration, checkInteger, checkName, DAY, invalid } from "./validate.js";
import { checkOutcome } from "./views.js";
import { Code, nanoseconds, Type } from "./wire.js";

const MAX_OPERATOR = 256;
const MAX_REASON = 1024;

export interface BreakOptions extends CallOptions {
  /** The operator's name, shown to the holder. The maximum is 256 bytes. Default: the identity. */
  by?: string | undefined;
  /** An explanation, shown to the holder. The maximum is 1024 bytes. */
  reason?: string | undefined;
  /** How long the holder may keep working, at most 24 hours. Default: 0. */
  grace?: Duration | undefined;
  /**
   * Frees the lock immediately. The holder may still be running when the next holder starts, so
   * this is safe only if the resource checks fencing tokens.
   */
  now?: boolean | undefined;
}

export async function breakLock(context: Context, name: string, token: number, options: BreakOptions): Promise<void> {
  checkName(name);
  checkInteger("token", token, 1);
  const by = checkBytes("by", options.by || truncate(context.config.identity), MAX_OPERATOR).toString();
  const reason = checkBytes("reason", options.reason ?? "", MAX_REASON).toString();
  const grace = checkDuration("grace", options.grace ?? 0, 0, DAY);
  const now = options.now ?? false;
  if (now && grace > 0) throw invalid("grace", grace, "either grace or now");

  let attempts = 0;
  const fields = () => {
    attempts++;
    return [name, token, by, reason, nanoseconds(grace), now];
  };
  // The cluster does not reliably notify the holder of a lease, which may be this client.
  const endOwnLease = () => {
    if (now) context.leases.end(token, new LockBrokenError(name, by, reason));
  };
  const onInDoubt = () => {
    if (now) context.leases.markInDoubt(token);
    endOwnLease();
  };
  const request = { type: Type.Break, trace: context.telemetry.currentTrace(), fields, onInDoubt };
  const response = await context.call(options.signal, (scope) =>
    context.releases.after(scope, () => context.transport.request(request, scope)),
  );
  const outcome = response.fields.struct(3);
  if (outcome.number(0) !== Code.Gone) checkOutcome(outcome, name);
  // After a retry, an earlier attempt has probably ended the hold.
  else if (attempts === 1) throw new LockdError("not-held", `${name}: the lock is not held with token ${token}`);
  endOwnLease();
}

function truncate(identity: string): string {
  const buffer = Buffer.alloc(MAX_OPERATOR);
  return buffer.toString("utf8", 0, buffer.write(identity)); // write omits partial characters
}
