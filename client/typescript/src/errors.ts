/** What went wrong. The manual explains each code. */
export type ErrorCode =
  | "not-acquired"
  | "already-held"
  | "deadlock"
  | "wrong-kind"
  | "not-held"
  | "lost"
  | "broken"
  | "released"
  | "invalid"
  | "limit"
  | "unauthenticated"
  | "forbidden"
  | "tls"
  | "unsupported"
  | "wrong-cluster"
  | "unavailable"
  | "closed"
  | "refused";

/** Every error of this client. A call that its signal aborts rejects with the reason of the signal instead. */
export class LockdError extends Error {
  override name = "LockdError";
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** Somebody else may hold the lock from now on. */
export class LockLostError extends LockdError {
  override name = "LockLostError";

  constructor(message: string) {
    super("lost", message);
  }
}

/** An operator has broken the hold. */
export class LockBrokenError extends LockLostError {
  override name = "LockBrokenError";
  override readonly code = "broken";
  readonly by: string;
  readonly reason: string;

  constructor(name: string, by: string, reason: string) {
    super(`${by || "an operator"} broke the hold of ${JSON.stringify(name)}${reason && `: ${reason}`}`);
    this.by = by;
    this.reason = reason;
  }
}

const WIRE_ERRORS: Record<number, [ErrorCode, string]> = {
  5: ["not-acquired", "others hold the lock or wait for it"],
  6: ["not-acquired", "the wait timed out"],
  7: ["not-acquired", "the wait was cancelled"],
  8: ["not-held", "the lock is not held with this token"],
  9: ["not-held", "the lease has ended"],
  10: ["already-held", "the parent holds this lock already"],
  11: ["wrong-kind", "the lock is in use as another kind, or with another number of slots"],
  15: ["invalid", "the request is invalid"],
  16: ["not-acquired", "the cluster was restored and grants nothing yet"],
  17: ["limit", "the session holds too many locks"],
  18: ["limit", "the session waits for too many locks"],
  19: ["limit", "the lock has too many waiters"],
  20: ["limit", "the session has too many requests for this lock"],
  22: ["deadlock", "the request would wait for its own parent"],
  23: ["broken", "an operator has broken the lease"],
  100: ["invalid", "the request is malformed"],
  101: ["unsupported", "the node does not know this request"],
  102: ["invalid", "the request or its answer is too large"],
  103: ["unsupported", "client and node have no protocol version in common"],
  104: ["wrong-cluster", "the node belongs to another cluster"],
  105: ["unauthenticated", "the credential is missing or wrong"],
  106: ["forbidden", "the access rules forbid this"],
  107: ["unavailable", "the node is overloaded"],
  108: ["unavailable", "the disk of the node is full"],
  109: ["unavailable", "the cluster has no leader"],
  110: ["unavailable", "the answer of the leader was lost"],
  111: ["unavailable", "the node is shutting down"],
  112: ["unavailable", "the connection is out of step"],
  113: ["unavailable", "the connection is too slow"],
  114: ["limit", "the cluster is full"],
};

/** The error for a code of the protocol, in the words of the node if it sent any. */
export function wireError(wireCode: number, text = ""): LockdError {
  const [code, meaning] = WIRE_ERRORS[wireCode] ?? ["refused", `the cluster answered with code ${wireCode}`];
  return new LockdError(code, text || meaning);
}

export function hasCode(error: unknown, ...codes: ErrorCode[]): boolean {
  return error instanceof LockdError && codes.includes(error.code);
}

export function messageOf(error: unknown): string {
  // Node reports a host with several addresses as an AggregateError without a message.
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(", ");
  return error instanceof Error ? error.message : String(error);
}
