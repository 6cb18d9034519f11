// Creates, replaces and deletes pools.

import type { CallOptions, Context } from "./context.js";
import type { Duration } from "./duration.js";
import { LockdError, wireError } from "./errors.js";
import type { Value } from "./msgpack.js";
import { checkDuration, checkInteger, checkName, invalid } from "./validate.js";
import { checkOutcome } from "./views.js";
import { Code, nanoseconds, Type } from "./wire.js";

const MAX_COUNT = 100_000;
/** The maximum size of the item names, in bytes. Each name counts one more byte. */
const MAX_LIST_SIZE = 120 * 1024;
const MIN_SETTLE = 10;
const MAX_SETTLE = 3_600_000;

/** The definition of a pool. Exactly one of `count` and `items` must be set. */
export interface PoolOptions extends CallOptions {
  /** The number of items, at most 100,000. They are named "0", "1" and so on. */
  count?: number | undefined;
  /** Distinct item names, of at most 120 KiB in total. */
  items?: readonly string[] | undefined;
  /**
   * How long a new member waits before running shards move to it. The range is 10 ms to 1
   * hour. Default: 10 seconds.
   */
  settle?: Duration | undefined;
}

export async function setPool(context: Context, name: string, options: PoolOptions): Promise<void> {
  const { count, items, settle, signal } = options;
  if ((count === undefined) === (items === undefined))
    throw new LockdError("invalid", `${name}: a pool needs either count or items`);
  const config: Value = [
    count === undefined ? 0 : checkInteger("count", count, 1, MAX_COUNT),
    items === undefined ? null : checkItems(items),
    settle === undefined ? 0 : nanoseconds(checkDuration("settle", settle, MIN_SETTLE, MAX_SETTLE)),
  ];
  const { fields } = await context.request(Type.SetPool, [name, config, false], signal);
  const outcome = fields.struct(3);
  if (outcome.number(0) === Code.WrongKind)
    throw wireError(Code.WrongKind, `${name}: the name is in use as a lock, or an item belongs to another pool`);
  checkOutcome(outcome, name);
}

export async function deletePool(context: Context, name: string, { signal }: CallOptions): Promise<void> {
  const { fields, sent, firstSent } = await context.request(Type.SetPool, [name, [0, null, 0], true], signal);
  const outcome = fields.struct(3);
  // After a retry, an earlier attempt has probably deleted the pool.
  if (outcome.number(0) !== Code.NoPool || sent === firstSent) checkOutcome(outcome, name);
}

/** Returns a copy of the items. The node checks the remaining rules, and names the offending item. */
function checkItems(items: readonly string[]): string[] {
  const names = Array.from(items, (item) => checkName(item));
  const size = names.reduce((sum, name) => sum + Buffer.byteLength(name) + 1, 0);
  if (size > MAX_LIST_SIZE) throw invalid("size of items", size, `at most ${MAX_LIST_SIZE} bytes, or a count instead`);
  return names;
}
