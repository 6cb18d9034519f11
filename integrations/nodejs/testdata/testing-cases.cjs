// The tests of lockd/testing that Jest and Vitest share. Each runner passes in its own copy of the
// package, which it may have loaded as an ES module.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");

module.exports = ({ client, lockd: { currentLock, LockLostError, runOnce } }) => ({
  async "a test starts without locks"(node) {
    const lock = await client.lock("a", { wait: 0 });
    assert.equal((await node.client.leader("a")).token, lock.token);
    const job = runOnce("hourly", { atLeast: "1h" }, () => "ran");
    assert.deepEqual([await job(), await job()], ["ran", undefined]);
  },

  async "a job loses its lock"(node) {
    const job = runOnce("hourly", { atLeast: "1h" }, () => once(currentLock().signal, "abort"));
    await Promise.all([assert.rejects(job(), LockLostError), node.lose("hourly", { timeout: "1m" })]);
  },

  async "an outage fails calls and ends a hold"(node) {
    const lock = await client.lock("a", { wait: 0 });
    node.disconnect();
    await assert.rejects(client.get("a"), { code: "unavailable" });
    await node.lose("a");
    assert(lock.signal.reason instanceof LockLostError);
    node.reconnect();
    assert((await client.lock("a")).held);
  },

  async "a subprocess inherits the node"(node) {
    assert.equal(execFileSync("sh", ["-c", "echo $LOCKD_ENDPOINTS"], { encoding: "utf8" }).trim(), node.endpoint);
  },
});
