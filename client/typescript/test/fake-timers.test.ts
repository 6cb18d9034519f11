// Tests that the client keeps real time. integrations/nodejs covers Jest and Vitest.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

const STEPS = {
  fake: "mock.timers.enable({ now: 0 });",
  load: 'const { Client } = require("lockd");',
  create: "const client = new Client({ ttl: 120_000 });",
};

for (const order of [
  ["fake", "load", "create"],
  ["load", "fake", "create"],
  ["load", "create", "fake"],
] as const) {
  test(`fake timers neither end nor prolong a hold: ${order.join(", ")}`, async (t) => {
    const program = `
      const assert = require("node:assert/strict");
      const { once } = require("node:events");
      const { mock } = require("node:test");
      const start = Date.now();
      ${order.map((step) => STEPS[step]).join("\n")}
      (async () => {
        const name = process.argv[1];
        const lock = await client.lock(name);
        const pending = client.get(name);
        mock.timers.tick(3_600_000);
        assert((await pending).holders[0].since.getTime() > start - 60_000);
        assert(lock.held);
        const lease = await client.lease(name + "/lease", { ttl: "1s" });
        await once(lease.signal, "abort");
        await client.close();
        console.log("done");
      })();`;
    const options = { cwd: new URL(".", import.meta.url), timeout: 60_000 };
    const { stdout } = await promisify(execFile)(process.execPath, ["-e", program, t.name], options);
    assert.equal(stdout, "done\n");
  });
}
