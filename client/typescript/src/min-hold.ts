// A lock that ends before its minimum hold time continues as a lease. If no caller received the
// lock, that lease would block the name although no work was done, so the client releases it.

import { ignore } from "./abort.js";
import type { Context } from "./context.js";
import { releaseLease } from "./lease.js";
import type { Session } from "./session.js";
import { fingerprint, getRequest, readLeaseTokens } from "./views.js";
import { Type } from "./wire.js";

/** Returns the ID of the lease that replaces a hold of the session. */
function retainedLeaseId(session: Session, token: number): Buffer {
  const id = Buffer.from(session.ref[0]);
  id.writeBigUInt64BE(id.readBigUInt64BE(8) ^ BigInt(token), 8);
  return fingerprint(id);
}

/** Ends the minimum hold of a released lock. Errors are ignored because the lease expires. */
export async function releaseRetained(context: Context, session: Session, name: string, token: number): Promise<void> {
  await session.closed;
  await releaseLease(context, [name, retainedLeaseId(session, token), token]).catch(ignore);
}

/** Ends the minimum holds that a closed session was granted but did not pass to a caller. */
export async function releaseUnclaimed(context: Context, session: Session, name: string): Promise<void> {
  const { fields } = await context.transport.request({ type: Type.Get, fields: () => getRequest(name) });
  const tokens = readLeaseTokens(fields, (token) => retainedLeaseId(session, token));
  const unclaimed = tokens.filter((token) => token > session.lastMinHoldToken);
  await Promise.all(unclaimed.map((token) => releaseRetained(context, session, name, token)));
}
