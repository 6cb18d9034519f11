"""Mutual exclusion: run a task under a lock, so that only one process runs it at a time.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/mutex/main.py
"""

import signal
import sys

import lockd


def main() -> None:
    with lockd.Client() as client, client.lock("orders/settle") as lock:
        print(f"holding orders/settle with token {lock.token}")
        if lock.previous_result.outcome in ("failed", "interrupted"):
            print("the previous holder did not finish; its work may be incomplete")
        for order in (1, 2, 3):
            lock.check()  # raises lockd.Lost before another client can acquire the lock
            print(f"settling order {order} with token {lock.token}")


if __name__ == "__main__":
    # Exit normally on SIGTERM, so that the with blocks release the lock.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
