import { LockdError } from "../errors.js";
import { invalid } from "../validate.js";

const MAX_TOKEN = 2n ** 64n - 1n;

/** A fencing token. Text, such as the value of LOCKD_TOKEN, consists of decimal digits. */
export type Token = number | bigint | string;

/** The numbers that identify a hold to a resource. A lock or lease has these properties. */
export interface Fence {
  readonly token: Token;
  /**
   * The lowest token that is still valid. If it is 0 or missing, the token is used, which is
   * correct only for an exclusive hold.
   */
  readonly floor?: Token | undefined;
}

/** A token was rejected because its hold has been superseded. The code is `not-held`. */
export class StaleTokenError extends LockdError {
  override name = "StaleTokenError";

  constructor(detail: string) {
    super("not-held", `stale token: ${detail}`);
  }
}

/** Throws if a token is below the fence of a resource. */
export function checkFence(resource: string, token: bigint, fence: bigint): void {
  if (token < fence) throw new StaleTokenError(`${token} is below the fence of ${JSON.stringify(resource)} (${fence})`);
}

/** Parses an unsigned 64-bit decimal number, or returns undefined. */
export function parseToken(text: string): bigint | undefined {
  const digits = /^0*(\d{1,20})$/.exec(text)?.[1];
  return digits !== undefined && BigInt(digits) <= MAX_TOKEN ? BigInt(digits) : undefined;
}

export function checkToken(value: Token, label = "token"): bigint {
  const exact = typeof value === "string" || typeof value === "bigint" || Number.isSafeInteger(value);
  const token = exact ? parseToken(String(value)) : undefined;
  if (token === undefined) throw invalid(label, value, "a non-negative integer of at most 64 bits");
  return token;
}

export function checkHold(hold: Fence): { token: bigint; floor: bigint } {
  if (typeof hold !== "object" || hold === null) throw invalid("hold", hold, "a lock, a lease or { token, floor }");
  const token = checkToken(hold.token);
  const floor = checkToken(hold.floor ?? 0, "floor") || token;
  if (floor > token) throw invalid("floor", hold.floor, `at most the token, ${token}`);
  return { token, floor };
}
