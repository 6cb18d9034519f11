"""Shows why a lock needs a token. A holder pauses, loses its lock, wakes up and writes. The store refuses the write.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/fencing/main.py
"""

import signal
import sys
import threading

import lockd


class Store:
    """A resource that refuses tokens below the highest floor that it has seen."""

    def __init__(self) -> None:
        self.mutex = threading.Lock()  # makes one step of check and write
        self.floor = 0
        self.value = ""

    def put(self, value: str, floor: int, token: int) -> str:
        with self.mutex:
            if token < self.floor:
                return "refused"
            self.floor, self.value = max(self.floor, floor), value
            return "stored"


def main() -> None:
    store = Store()
    with lockd.Client() as paused:  # its session ends with this block, as it would during a long pause
        first = paused.lock("ledger")
        print(f"first holder, token {first.token}:", store.put("first", first.floor, first.token))

    with lockd.Client() as client, client.lock("ledger") as second:
        print(f"second holder, token {second.token}:", store.put("second", second.floor, second.token))
        print("first holder again:", store.put("too late", first.floor, first.token))
        check = client.check_token("ledger", first.token)
        print(f"the cluster says: {check.validity}, the newest token is {check.newest}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # unwinds the with blocks, which release the lock
    main()
