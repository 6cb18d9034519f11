"""Acquire one lock. It needs a local node: lockd serve --dev."""

import contextlib
import signal

import lockd

with lockd.Client() as client, contextlib.suppress(lockd.Closed):
    # On SIGTERM, running work finishes, and a waiting request raises Closed.
    signal.signal(signal.SIGTERM, lambda *_: client.shutdown())
    with client.lock("jobs/nightly") as lock:
        print("token", lock.token)
