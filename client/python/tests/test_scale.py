"""Tests that the work of an operation does not depend on unrelated holds."""

from __future__ import annotations

import functools
import sys
import threading
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

from lockd import wire
from lockd._expiries import Expiries, Watched
from tests.support import TIMEOUT, ClientTest, wait_until

HOLDS = 500


class ScaleTest(ClientTest):
    def count_lines(self, operation: Callable[[], object]) -> int:
        """Return the fewest lines that the engine runs for an operation, which omits its timers."""
        counts: list[int] = []

        def trace(*_: object) -> Any:
            counts[-1] += 1
            return trace

        for _ in range(10):
            counts.append(0)
            self.client._worker.call_soon(lambda: sys.settrace(trace))
            operation()
            self.client._worker.call_soon(lambda: sys.settrace(None))
            self.client.holders(self.name)
        return min(counts)

    def test_break(self) -> None:
        def break_holds() -> None:
            for hold in self.client.lock(self.name), self.client.lease(self.name + "/lease", ttl=600):
                self.client.break_lock(hold.names[0], hold.token, now=True)
                self.assertTrue(hold.wait_ended(TIMEOUT))

        before = self.count_lines(break_holds)
        holds = [self.client.lock(f"{self.name}/lock/{n}") for n in range(HOLDS)]
        holds += [self.client.lease(f"{self.name}/lease/{n}", ttl=600) for n in range(HOLDS)]
        self.assertLess(self.count_lines(break_holds), before + HOLDS)
        for hold in holds:
            hold.release()

    def test_burst_shares_one_wakeup_and_one_write(self) -> None:
        worker, is_blocked, resume = self.client._worker, threading.Event(), threading.Event()
        holds = [self.client.lock(f"{self.name}/{n}") for n in range(10)]
        assert worker._runner._loop and worker._runner._loop._wakeup
        pipe, (conn,) = worker._runner._loop._wakeup, worker.engine.transport.connections

        def block() -> None:
            is_blocked.set()
            resume.wait(TIMEOUT)

        worker.call_soon(block)
        self.assertTrue(is_blocked.wait(TIMEOUT))
        with mock.patch.object(pipe, "writer", wraps=pipe.writer) as writer:
            for hold in holds:
                worker.call_soon(functools.partial(worker.engine.start_release, hold._grant, lambda _: None))
        with mock.patch.object(conn, "_transport", wraps=conn._transport) as transport:
            resume.set()
            wait_until(lambda: not self.other.holders(holds[-1].names[0]))
        writes = [call for call in transport.write.call_args_list if self.name.encode() in call.args[0]]
        self.assertEqual((writer.write.call_count, len(writes)), (1, 1))


class ExpiriesTest(unittest.TestCase):
    def test_check_reads_only_the_earliest_deadline(self) -> None:
        expiries, distant, expired = Expiries(), mock.Mock(return_value=600 * wire.SECOND), mock.Mock()
        for _ in range(HOLDS):
            expiries.add(Watched(distant, lambda: False, expired))
        expiries.add(Watched(lambda: 0, lambda: False, expired))
        distant.reset_mock()
        self.assertTrue(expiries.check())
        self.assertEqual((distant.call_count, expired.call_count), (1, 1))

    def test_deadlines_that_no_longer_matter_are_dropped(self) -> None:
        expiries, expired = Expiries(), mock.Mock()
        expiries.add(Watched(lambda: 60 * wire.SECOND, lambda: False, expired))
        for _ in range(HOLDS):
            expiries.add(Watched(lambda: 600 * wire.SECOND, lambda: True, expired))
        expiries.check()
        self.assertEqual((len(expiries._heap), expired.call_count), (1, 0))
