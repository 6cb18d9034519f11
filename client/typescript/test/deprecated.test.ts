import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientInfo, Ending, EndReason, Requester } from "lockd";

type Equivalent<A, B> = [A, B] extends [B, A] ? true : false;

// The compiler performs this check: the assignments fail if an alias differs from its replacement.
test("deprecated type aliases match their replacements", () => {
  const endReason: Equivalent<Ending, EndReason> = true;
  const clientInfo: Equivalent<Requester, ClientInfo> = true;
  assert(endReason && clientInfo);
});
