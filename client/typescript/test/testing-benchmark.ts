// Runs tests that each start a node, lose a lock and stop the node. It prints the duration of the
// first test and the mean of the others, in milliseconds. The argument is the number of the others.

import { Client } from "lockd";
import { startNode } from "lockd/testing";

const client = new Client();

async function measure(tests: number): Promise<number> {
  const start = performance.now();
  for (let i = 0; i < tests; i++) {
    await using node = await startNode();
    await client.lock("job");
    await node.lose("job");
  }
  return (performance.now() - start) / tests;
}

console.log(await measure(1), await measure(Number(process.argv[2])));
