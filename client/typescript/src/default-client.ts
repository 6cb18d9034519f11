// The client that runOnce uses if it is given none. It is created for every run, while the process
// may hold other locks, so creating it must not block the event loop.

import { abortable, type Signal } from "./abort.js";
import { Client } from "./client.js";
import { LockdError } from "./errors.js";
import { EnvFiles } from "./setting-file.js";
import { globals, ROUTER } from "./testing-hook.js";

type Borrowed = { client: Client } & Disposable;

/** The default client and the number of calls that are using it. */
let shared: { client: Client; users: number } | undefined;
/** The files outlive each client, because a pipe can be read only once. */
let kept: EnvFiles | undefined;

/** Returns the default client. Its last user closes it, so that the process can exit. */
export async function borrowDefaultClient(timeout: Signal): Promise<Borrowed> {
  try {
    return borrow();
  } catch {
    // The files may be unread, or may have been invalid at the last read. Other errors recur.
    await abortable(files().read(), timeout).catch(() => {
      throw new LockdError("unavailable", "runOnce: reading the certificate and credential files timed out");
    });
    return borrow();
  }
}

function files(): EnvFiles {
  if (!kept?.current) kept = new EnvFiles();
  return kept;
}

function borrow(): Borrowed {
  shared ??= { client: createClient(), users: 0 };
  const current = shared;
  current.users++;
  return {
    client: current.client,
    [Symbol.dispose]() {
      if (--current.users > 0) return;
      shared = undefined;
      void current.client.close();
    },
  };
}

function createClient(): Client {
  // With lockd/testing, the client uses no files, so the variables need not be valid.
  return globals[ROUTER] ? new Client() : files().use(() => new Client());
}
