"""A job that works until it loses its lock. To test it, run pytest in this directory."""

import time

import lockd

client = lockd.Client()


def settle_orders() -> None:
    with client.lock("orders/settle") as lock:
        for order in range(300):
            lock.check()  # raises Lost, so no order is settled without the lock
            print("settling order", order, "with token", lock.token)
            time.sleep(0.1)
