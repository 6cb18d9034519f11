import { Client, type Lock } from "lockd";
import { Gate, Holders } from "lockd/guard";
import type { TestNode } from "lockd/testing";

async function main(): Promise<void> {
  await using client = new Client();
  await using lock: Lock = await client.lock("typed");
  await new Gate(client).admit("typed", lock);
  await new Holders(client, "typed").admit(lock.token);
  // @ts-expect-error: The line compiles only if the declarations were not found.
  lock.token satisfies string;
  // @ts-expect-error: As above.
  1 satisfies TestNode["endpoint"];
}

void main();
