"""Tests for handovers and yielding, beyond the shared scenarios."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import _handover, wire
from lockd._connection import Connection
from lockd._engine import Engine
from lockd._session_state import SessionState
from tests.support import TIMEOUT, ClientTest, break_hold, count_waiters, wait_until


class HandoverTest(ClientTest):
    def queue(self, *names: str, **options: Any) -> Future[lockd.Lock]:
        """Queue a request of the other client."""
        names = names or (self.name,)
        before = count_waiters(names[0])
        request = ThreadPoolExecutor().submit(self.other.lock, *names, **options)
        wait_until(lambda: count_waiters(names[0]) > before)
        return request

    def waiters(self, name: str = "") -> list[lockd.Waiter]:
        info = self.client.get(name or self.name)
        assert info
        return info.waiters

    def test_successor_prepares_once_before_the_release(self) -> None:
        handle_message, held = SessionState.handle_message, list[bool]()

        def duplicate(session: SessionState, conn: Connection, kind: int, fields: wire.Fields) -> None:
            for _ in range(2 if kind == wire.NOMINATED else 1):
                handle_message(session, conn, kind, fields)

        lock = self.client.lock(self.name)
        successor = self.queue(prepare=lambda: held.append(lock.held))
        with mock.patch.object(SessionState, "handle_message", duplicate):
            lock.hand_over(timeout="1h")
        self.assertEqual((successor.result(TIMEOUT).previous, held), ("handed on", [True]))

    def test_earlier_nominee_does_not_end_the_wait(self) -> None:
        lock, held = self.client.lock(self.name), list[bool]()

        def prepare() -> None:
            self.client.get(self.name)  # gives a holder that does not wait the time to release
            held.append(lock.held)

        self.queue()
        second = self.queue(prepare=prepare)
        lock.nominate()
        wait_until(lambda: lock._grant.successor_ready_at)
        lock.hand_over(self.waiters()[1], timeout="1h")
        second.result(TIMEOUT)
        wait_until(lambda: held)
        self.assertEqual(held, [True])

    def test_waiter_for_any_name_of_the_hold(self) -> None:
        lock = self.client.lock(self.name, self.name + "/b")
        successor = self.queue(self.name + "/b")
        lock.hand_over(self.waiters(self.name + "/b")[0])
        self.assertEqual(successor.result(TIMEOUT).previous, "handed on")

    def test_failed_nomination_keeps_the_lock(self) -> None:
        with self.client.lock(self.name) as lock:
            self.assertRaisesRegex(lockd.NotHeld, "no waiter", lock.hand_over)
            self.assertRaisesRegex(TypeError, "to must be a Waiter", lock.hand_over, "web:1")
            self.assertTrue(self.other.check_token(self.name, lock.token))
        with self.client.lock(self.name, shared=True) as lock:
            self.assertRaisesRegex(lockd.Invalid, "exclusive", lock.nominate)
        self.assertRaisesRegex(lockd.Invalid, "take_lease", self.client.lease(self.name, ttl=600).nominate)

    def test_loss_ends_the_wait_for_a_successor(self) -> None:
        lock, finished = self.client.lock(self.name), threading.Event()
        self.addCleanup(finished.set)

        def prepare() -> None:
            break_hold(self.name, lock.token, grace=0)
            finished.wait()

        self.queue(prepare=prepare)
        self.assertRaises(lockd.Broken, lock.hand_over, timeout="1h")

    def test_failure_of_prepare_is_logged(self) -> None:
        lock = self.client.lock(self.name)
        successor = self.queue(prepare=lambda: 1 / 0)
        with self.assertLogs("lockd", "ERROR") as logs:
            lock.nominate()
            wait_until(lambda: logs.output)
        self.assertIn("ZeroDivisionError", logs.output[0])
        lock.release()
        self.assertTrue(successor.result(TIMEOUT).held)

    def test_canceling_a_request_cancels_prepare(self) -> None:
        async def run() -> None:
            preparing: asyncio.Queue[asyncio.Task[Any] | None] = asyncio.Queue()

            async def prepare() -> None:
                preparing.put_nowait(asyncio.current_task())
                await asyncio.Event().wait()

            async with lockd.AsyncClient() as client:
                request = asyncio.create_task(client.lock(self.name, prepare=prepare))
                await asyncio.to_thread(wait_until, lambda: count_waiters(self.name))
                lock.nominate()
                task = await preparing.get()
                assert task
                request.cancel()
                await asyncio.wait([request, task], timeout=TIMEOUT)
                self.assertTrue(task.cancelled())

        lock = self.client.lock(self.name)
        asyncio.run(run())

    def test_leader_yields_only_to_a_higher_priority(self) -> None:
        leaderships = self.client.campaign(self.name, priority=5, yield_after=0)
        with (
            mock.patch.object(_handover, "_MIN_POLL_INTERVAL", 0.005),
            mock.patch.object(Engine, "lock_info", autospec=True, side_effect=Engine.lock_info) as poll,
        ):
            leadership = next(leaderships)
            self.queue(priority=5)
            polls = poll.call_count
            wait_until(lambda: poll.call_count > polls + 1 or not leadership.held)
            self.assertTrue(leadership.held)
            candidate = self.queue(priority=6)
            self.assertTrue(leadership.wait_ended(TIMEOUT))
        self.assertIsInstance(leadership.lost, lockd.Yielded)
        self.assertTrue(self.other.check_token(self.name, leadership.token))
        leaderships.close()
        self.assertEqual(candidate.result(TIMEOUT).previous, "handed on")

    def test_yielding_is_opt_in(self) -> None:
        with mock.patch("lockd._handover.yield_to_higher_priority") as start:
            next(self.client.campaign(self.name, priority=5))
        start.assert_not_called()
