"""Tests for the moments after a loss, and for finalizers that run on the client's thread."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
import unittest
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import wire
from lockd._session_state import SessionState
from tests.support import NODE, TIMEOUT, ClientTest, count_waiters, wait_until


class MarginTest(ClientTest):
    def lose_session(self, client: lockd.Client, lose: Callable[[SessionState], object]) -> None:
        """Lose the session with a margin that outlasts the test, and let any Close take effect."""
        session = client._worker.engine.current_session
        assert session
        self.addCleanup(client._worker.call_soon, lambda: [task.cancel() for task in asyncio.all_tasks()])
        with mock.patch("lockd._session_state.safety_margin", lambda _: TIMEOUT * wire.SECOND):
            client._worker.call_soon(lambda: lose(session))
            session.ended.result()
        for _ in range(3):
            client.lock(self.name + "/barrier").release()

    def test_holds_stay_for_a_margin(self) -> None:
        causes: dict[str, Callable[[SessionState], object]] = {
            "deadline": lambda session: setattr(session.deadline, "until", 0),
            "paused": lambda session: session._check_clock(1 << 62),
        }
        for kind, lose in causes.items():
            with self.subTest(kind):
                client = lockd.Client(ttl=600, timeout=TIMEOUT)
                self.addCleanup(client.close)
                lock = client.lock(f"{self.name}/{kind}")
                self.lose_session(client, lose)
                self.assertFalse(lock.held)
                self.assertTrue(self.other.check_token(lock.names[0], lock.token))

    def test_waiters_do_not_close_the_session_early(self) -> None:
        lock, busy = self.client.lock(self.name), self.other.lock(self.name + "/busy").names[0]
        pool = ThreadPoolExecutor()
        pool.submit(self.client.lock, busy)
        pool.submit(self.client.lease, busy, ttl=600)
        wait_until(lambda: count_waiters(busy) == 2)
        self.lose_session(self.client, lambda session: setattr(session.deadline, "until", 0))
        self.assertTrue(self.other.check_token(self.name, lock.token))

    def test_session_without_holds_is_closed_at_once(self) -> None:
        self.other.lock(self.name)
        waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
        wait_until(lambda: count_waiters(self.name))
        self.lose_session(self.client, lambda session: setattr(session.deadline, "until", 0))
        self.other.close()
        self.assertTrue(waiter.result(TIMEOUT / 2).held)

    def test_holds_are_released_after_the_margin(self) -> None:
        self.client.lock(self.name)._grant.deadline.until = 0
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)


class SignalTest(ClientTest):
    def test_interrupted_check_cannot_drop_a_callback(self) -> None:
        def interrupt(_: object) -> None:
            if threading.current_thread() is threading.main_thread():
                raise KeyboardInterrupt

        for action in "check", "release":
            losses: queue.Queue[lockd.Lost] = queue.Queue()
            lease = self.client.lease(f"{self.name}/{action}", ttl=600)
            lease._grant.ended.add_done_callback(interrupt)
            lease.on_lost(losses.put)
            self.client.holders(self.name)  # the timers have started
            lease._grant.deadline.until = 0
            with contextlib.suppress(KeyboardInterrupt, lockd.Lost):
                getattr(lease, action)()
            self.assertEqual(str(losses.get(timeout=TIMEOUT / 6)), str(lease.lost))


class FinalizerTest(unittest.TestCase):
    def test_finalizers_on_the_clients_thread_do_not_wait(self) -> None:
        name, client = self.id(), lockd.Client(ttl=600, timeout=TIMEOUT)
        session = lockd.Session([NODE], ttl=600)

        def finalize(action: Callable[[], object], owner: lockd.Client | lockd.Session = client) -> None:
            finished: queue.Queue[object] = queue.Queue()
            owner._worker.call_soon(lambda: finished.put(action()))
            finished.get(timeout=TIMEOUT / 6)

        def block() -> Generator[lockd.Lock, None, None]:
            with client.lock(name) as lock:
                yield lock

        def acquire() -> None:
            with self.assertRaises(lockd.Unavailable):
                client.lock(name)

        for generator in client.campaign(name), block():
            next(generator)
            finalize(generator.close)
            wait_until(lambda: not session.get(name))
        finalize(acquire)
        client.lock(name, wait=TIMEOUT)
        finalize(client.close)
        wait_until(lambda: not session.get(name))
        finalize(session.close, session)
