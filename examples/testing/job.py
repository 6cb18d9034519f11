"""A job that stops when it loses its lock. To test it, run pytest in this directory."""

import time

import lockd

client = lockd.Client()


def settle(orders: list[int]) -> None:
    """Settles and removes the orders. Raises Lost if the lock is lost first."""
    with client.lock("orders") as lock:
        while orders:
            lock.check()
            print("settling order", orders.pop(), "with token", lock.token)
            time.sleep(0.1)
