import { Client } from "lockd";
import { Gate } from "lockd/guard";

const client = new Client();
await client.withLock("job", (lock) => new Gate(client).admit("job", lock));
await client.close();
