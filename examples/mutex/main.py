"""Does a piece of work under a lock: of all processes that try, one does it at a time.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/mutex/main.py
"""

import signal
import sys

import lockd


def main() -> None:
    with lockd.Client() as client, client.lock("orders/settle") as lock:
        print(f"holding orders/settle with token {lock.token}")
        if lock.previous == "expired":
            print("the last holder died: what it left may be half done")
        for order in (1, 2, 3):
            lock.check()  # raises lockd.Lost before anybody else can get the lock
            print(f"settling order {order} with token {lock.token}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # unwinds the with blocks, which release the lock
    main()
