"""Semaphore: allow at most three processes to use a license at the same time.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/semaphore/main.py
"""

import signal
import sys

import lockd


def main() -> None:
    try:
        with lockd.Client() as client, client.lock("licenses/render", slots=3, timeout=30) as lock:
            num_waiters = lock.behind
            print(f"acquired a license, {num_waiters} waiting")
            print(f"rendering in slot {lock.slot}")
    except lockd.NotAcquired:
        sys.exit("no license became available within 30 seconds")


if __name__ == "__main__":
    # Exit normally on SIGTERM, so that the with blocks release the slot.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
