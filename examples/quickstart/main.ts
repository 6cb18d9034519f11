// Acquires one lock. It needs a local node: lockd serve --dev.

async function main() {
  const { Client, LockdError } = await import("lockd"); // for CommonJS and ES modules

  const client = new Client();
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => client.shutdown());
  try {
    await client.withLock("jobs/nightly", async (lock) => {
      // Do the work here. Stop when lock.signal aborts.
      console.log("token", lock.token);
    });
  } catch (error) {
    // A shutdown rejects a waiting request.
    if (!(error instanceof LockdError && error.code === "closed")) throw error;
  } finally {
    await client.shutdown(); // an open client keeps the process alive
  }
}

main();
