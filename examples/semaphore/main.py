"""Lets at most three processes at a time use a license.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/semaphore/main.py
"""

import signal
import sys

import lockd


def main() -> None:
    try:
        with lockd.Client() as client, client.lock("licenses/render", slots=3, wait=30) as lock:
            print(f"got a license, {lock.behind} wait for one")
            print(f"rendering in slot {lock.slot}")
    except lockd.NotAcquired:
        sys.exit("all three licenses have been in use for half a minute")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # unwinds the with blocks, which release the slot
    main()
