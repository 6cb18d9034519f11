// The TypeScript example in the README. It needs a local node: lockd serve --dev.

async function main() {
  const { Client } = await import("lockd"); // works in CommonJS and in ES modules

  // Abort on SIGINT or SIGTERM, so that the lock is released on shutdown.
  const stop = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

  const client = new Client();
  try {
    const lock = await client.lock("jobs/nightly", { signal: stop.signal });
    // Do the work here. Stop when lock.signal or stop.signal aborts.
    console.log("token", lock.token);
  } finally {
    await client.close(); // releases the lock
  }
}

main();
