"""Acquire one lock. It needs a local node: lockd serve --dev."""

import signal
import sys

import lockd

# Exit normally on SIGTERM, so that the lock is released on shutdown.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

with lockd.Client() as client, client.lock("jobs/nightly") as lock:
    print("token", lock.token)
