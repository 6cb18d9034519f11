// A reference contains only the ID, the token and one name of a lease, and the response to a
// renewal adds nothing. The other properties of a lease come from a query.

import type { Signal } from "./abort.js";
import type { Context } from "./context.js";
import { hasCode } from "./errors.js";
import type { Names } from "./hold.js";
import type { Value } from "./msgpack.js";
import { type Grant, getRequest, readLease, readTokenCheck } from "./views.js";
import { NO_ID, Type } from "./wire.js";

/** The fields that identify a lease in a request. */
export type Ref = [name: string, id: Buffer, token: number];

/** The floor of a hold whose real floor is unknown. It is the only floor that rejects no token. */
export const UNKNOWN_FLOOR = 1;

/** Returns the fields of a Get that selects a lease. */
export function leaseQuery(name: string, id: Buffer): Value[] {
  return [...getRequest(name), 0, 0, [NO_ID, 0], id];
}

/**
 * Returns the properties of a lease, or undefined if the cluster does not list the lease or the
 * access rules forbid the query. The name in the reference comes first.
 */
export async function lookUpLease(
  context: Context,
  [name, id, token]: Ref,
  signal: Signal | undefined,
): Promise<(Grant & { names: Names }) | undefined> {
  const query = (type: number, fields: Value[]) =>
    context.request(type, fields, signal, { atOnce: true }).catch((error: unknown) => {
      if (!hasCode(error, "forbidden")) throw error;
      return undefined;
    });
  const response = await query(Type.Get, leaseQuery(name, id));
  const lease = response && readLease(response.fields, token);
  if (!lease) return undefined;
  const others = lease.names.filter((other) => other !== name);
  let floor = Math.max(lease.floor, UNKNOWN_FLOOR);
  if (others.length > 0 && floor < token) {
    const response = await query(Type.CheckTokens, [others.map((other) => [other, token])]);
    const checks = response?.fields.structs(3).map(readTokenCheck) ?? [];
    floor = Math.max(floor, ...checks.filter(({ validity }) => validity === "valid").map((check) => check.floor));
  }
  return { ...lease, names: [name, ...others], floor };
}
