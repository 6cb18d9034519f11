// Uses the package through both import and require.

import assert from "node:assert/strict";
import * as lockd from "lockd";
import * as guard from "lockd/guard";
import required from "./both-entries.cjs";

assert.deepEqual({ ...lockd, ...guard }, required);

async function main() {
  const client = new required.Client();
  await client.withLock("mixed", (lock) => new guard.Gate(client).admit("mixed", lock));
  await client.close();
  await assert.rejects(client.lock("mixed"), lockd.LockdError);
}

main();
