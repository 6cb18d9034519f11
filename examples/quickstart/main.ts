// Acquires one lock. It needs a local node: lockd serve --dev.

async function main() {
  const { Client } = await import("lockd"); // for CommonJS and ES modules

  const stop = new AbortController(); // aborts on shutdown
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

  const client = new Client();
  try {
    const lock = await client.lock("jobs/nightly", { signal: stop.signal });
    // Do the work here. Stop when lock.signal or stop.signal aborts.
    console.log("token", lock.token);
  } catch (error) {
    if (error !== stop.signal.reason) throw error;
  } finally {
    await client.close(); // releases the lock
  }
}

main();
