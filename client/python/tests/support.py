"""What the tests share. python_test.go starts a node, and names it in LOCKD_ENDPOINTS."""

import contextlib
import faulthandler
import os
import time
import unittest
from collections.abc import Callable
from unittest import mock

import lockd
import small
from lockd import wire

NODE = os.environ["LOCKD_ENDPOINTS"]
PATIENCE = 60
BREAK = 0x19

faulthandler.dump_traceback_later(4 * PATIENCE, exit=True)  # a test that hangs shows where


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "the condition did not come true"
        time.sleep(0.005)


def waiters(name: str) -> int:
    with lockd.Session([NODE], ttl=PATIENCE) as session:
        return int((session.get(name) or {}).get("queue", 0))


def break_hold(name: str, token: int, grace: int) -> None:
    operator = small.Session(NODE, PATIENCE)
    operator._ask(BREAK, name, token, "oncall", "stuck", grace * wire.SECOND, False)
    operator.close()


def suspended(seconds: int) -> contextlib.AbstractContextManager[object]:
    """Moves the clock as a suspend does. Timers do not notice."""
    now = wire.now
    return mock.patch.object(wire, "now", lambda: now() + seconds * wire.SECOND)


class ClientTest(unittest.TestCase):
    """Gives each test a name of its own and two clients."""

    def setUp(self) -> None:
        self.name = self.id()
        self.client, self.other = lockd.Client(ttl=600, timeout=PATIENCE), lockd.Client(ttl=600, timeout=PATIENCE)
        self.addCleanup(self.client.close)
        self.addCleanup(self.other.close)
