"""Shared test helpers. python_test.go starts a node and sets LOCKD_ENDPOINTS to its address."""

from __future__ import annotations

import contextlib
import faulthandler
import os
import time
import unittest
from collections.abc import Callable
from unittest import mock

import lockd
import small
from lockd import _messages, wire
from lockd._job import Job
from lockd._loan import Loan

NODE = os.environ["LOCKD_ENDPOINTS"]
TIMEOUT = 60
BREAK = 0x19
DISTANT_MONTH = (time.gmtime().tm_mon + 5) % 12 + 1  # no test meets the boundary of a yearly schedule in it
OVERLOADED, INTERRUPTED = 107, 110


def restart_watchdog() -> None:
    """Print a traceback and exit if a test hangs."""
    faulthandler.dump_traceback_later(4 * TIMEOUT, exit=True)


restart_watchdog()


def wait_until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < end, "timed out waiting for the condition"
        time.sleep(0.005)


def count_waiters(name: str) -> int:
    with lockd.Client(NODE, timeout=TIMEOUT) as client:
        info = client.get(name, limit=0)
    return info.waiting if info else 0


def is_queued(client: lockd.Client | lockd.AsyncClient) -> bool:
    """Return whether the client has received the response that one of its requests is queued."""
    return any(request.place.queued_in for request in client._worker.engine.acquisitions.copy().values())


def read_holder(client: lockd.Client, name: str) -> _messages.Holder:
    """Return the only holder of a lock, with the fields that the API omits."""
    lock = Job(client._worker, lambda engine: engine.get(name, 2)).result()
    assert lock
    (holder,) = _messages.decode_list(_messages.Holder, lock.holders)
    return holder


def break_hold(name: str, token: int, grace: int) -> None:
    operator = small.Session(NODE, TIMEOUT)
    operator._call(BREAK, name, token, "oncall", "stuck", grace * wire.SECOND, False)
    operator.close()


def simulate_suspend(seconds: int) -> contextlib.AbstractContextManager[object]:
    """Simulate a system suspend by advancing the clock without firing timers."""
    now = wire.now
    return mock.patch.object(wire, "now", lambda: now() + seconds * wire.SECOND)


def without_loans() -> contextlib.AbstractContextManager[object]:
    """Make the engine send all requests, for a test that intercepts them there."""
    return mock.patch.object(Loan, "send", return_value=None)


class ClientTest(unittest.TestCase):
    """Base class that provides each test with a unique lock name and two clients."""

    def setUp(self) -> None:
        restart_watchdog()  # a whole module can take longer on a busy machine
        self.name = self.id()
        self.client, self.other = lockd.Client(ttl=600, timeout=TIMEOUT), lockd.Client(ttl=600, timeout=TIMEOUT)
        self.addCleanup(self.client.close)
        self.addCleanup(self.other.close)
