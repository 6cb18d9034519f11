"""Fencing: a store rejects the write of a holder that lost its lock during a pause.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/fencing/main.py
"""

import signal
import sys
import threading

import lockd


class Store:
    """A resource that rejects tokens below the highest floor it has received."""

    def __init__(self) -> None:
        self.mutex = threading.Lock()  # makes the check and the write atomic
        self.floor = 0
        self.value = ""

    def put(self, value: str, floor: int, token: int) -> str:
        with self.mutex:
            if token < self.floor:
                return "rejected"
            self.floor, self.value = max(self.floor, floor), value
            return "stored"


def main() -> None:
    store = Store()
    # The hold ends with this block, which simulates expiry during a long pause.
    with lockd.Client() as paused, paused.lock("ledger") as first:
        print(f"first holder, token {first.token}:", store.put("first", first.floor, first.token))

    with lockd.Client() as client, client.lock("ledger") as second:
        print(f"second holder, token {second.token}:", store.put("second", second.floor, second.token))
        print("first holder again:", store.put("too late", first.floor, first.token))
        check = client.check_token("ledger", first.token)
        print(f"first token is {check.validity}; the newest token is {check.newest}")


if __name__ == "__main__":
    # Exit normally on SIGTERM, so that the with blocks release the lock.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
