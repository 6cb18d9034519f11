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
from tests.support import TIMEOUT, ClientTest, count_waiters, wait_until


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
            "paused": lambda session: session.check_clock(1 << 62),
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
        blocker = self.other.lock(self.name)
        waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
        wait_until(lambda: count_waiters(self.name))
        self.lose_session(self.client, lambda session: setattr(session.deadline, "until", 0))
        blocker.release()
        self.assertTrue(waiter.result(TIMEOUT / 2).held)

    def test_holds_are_released_after_the_margin(self) -> None:
        self.client.lock(self.name)._grant.deadline.until = 0
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)


class LockDelayTest(ClientTest):
    def assert_kept(self, token: int) -> None:
        for _ in range(3):
            self.other.lock(self.name + "/barrier").release()
        self.assertTrue(self.other.check_token(self.name, token))

    def test_lost_session_is_not_closed(self) -> None:
        actions: dict[str, Callable[[lockd.Client, lockd.Lock], object]] = {
            "request": lambda client, _: client.lock(self.name + "/next"),
            "release": lambda _, lock: self.assertRaises(lockd.Lost, lock.release),
            "close": lambda client, _: client.close(),
        }
        for kind, action in actions.items():
            with self.subTest(kind), mock.patch("lockd._session_state.safety_margin", lambda _: 0):
                self.name += "/" + kind
                with lockd.Client(ttl=600, timeout=TIMEOUT) as client:
                    lock = client.lock(self.name, delay=60)
                    lock._grant.deadline.until = 0
                    action(client, lock)
                self.assert_kept(lock.token)

    def test_session_that_expires_while_close_waits_is_not_closed(self) -> None:
        def expire_and_close() -> None:
            assert session
            lock._grant.deadline.until = 0
            session.end("closed", at_once=True, lost=False)

        lock, session = self.client.lock(self.name, delay=60), self.client._worker.engine.current_session
        self.client._worker.call_soon(expire_and_close)
        self.client.close()
        self.assert_kept(lock.token)

    @mock.patch("lockd._session_state.safety_margin", lambda _: 0)
    def test_reentry_keeps_the_delay_of_its_released_parent(self) -> None:
        with self.client.lock(self.name, delay=60) as parent:
            lock = self.client.lock(self.name, parent=parent, reentrant=True)
        lock._grant.deadline.until = 0
        self.assertRaises(lockd.Lost, lock.release)
        self.client.close()
        self.assert_kept(lock.token)

    def test_waiters_move_to_a_new_session_and_leave_no_lease(self) -> None:
        lock, busy = self.client.lock(self.name, delay=60), self.other.lock(self.name + "/busy")
        lease = ThreadPoolExecutor().submit(self.client.lease, *busy.names, ttl=600)
        wait_until(lambda: count_waiters(*busy.names))
        info = self.other.get(*busy.names)
        assert info
        old = info.waiters[0].session_index
        lock._grant.deadline.until = 0
        wait_until(lambda: (now := self.other.get(*busy.names)) and any(w.session_index != old for w in now.waiters))
        self.assertEqual(count_waiters(*busy.names), 1)
        busy.release()
        self.assertTrue(lease.result(TIMEOUT).held)
        self.assert_kept(lock.token)

    def test_idle_client_keeps_a_hold_that_has_ended_locally(self) -> None:
        lock, runner = self.client.lock(self.name, delay=60), self.client._worker._runner
        lock._grant.end(lockd.Lost("ended"))
        runner.close_when_idle()
        runner._stopped.result()
        self.assert_kept(lock.token)

    def test_broken_lock_keeps_its_delay(self) -> None:
        with self.assertRaises(lockd.Broken), self.client.lock(self.name, delay=60) as lock:
            self.other.break_lock(self.name, lock.token)
            lock.wait_ended(TIMEOUT)
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_lost_lease_keeps_its_delay(self) -> None:
        own = self.client.lease(self.name, ttl=600, delay=60)
        adopted = self.client.renew_lease(self.other.lease(self.name + "/adopted", ttl=600, delay=60).ref, 600)
        for lease in own, adopted:
            with self.assertRaises(lockd.Lost), lease:
                lease._grant.deadline.until = 0
            self.assertRaises(lockd.NotAcquired, self.other.lock, *lease.names, wait=0)

    def test_release_after_close_skips_the_delay(self) -> None:
        lock = self.client.lock(self.name, delay=60)
        self.client.close()
        self.assert_kept(lock.token)
        self.assertRaises(lockd.Lost, lock.release)
        self.assertIsNone(self.other.get(self.name))

    def test_orphan_cleanup_does_not_release_the_locks_that_close_leaves(self) -> None:
        lock, busy = self.client.lock(self.name), self.other.lock(self.name + "/busy").names[0]
        ThreadPoolExecutor().submit(self.client.lease, busy, ttl=600)
        wait_until(lambda: count_waiters(busy))
        session = self.client._worker.engine.current_session
        assert session
        self.client._worker.call_soon(lambda: session.end("closed", leave_locks=True, at_once=True))
        session.ended.result()
        self.client.close()
        self.assertEqual(count_waiters(busy), 0)
        self.assert_kept(lock.token)


class SignalTest(ClientTest):
    def test_end_of_a_wait_does_not_swallow_an_interruption(self) -> None:
        future, callback = lockd._threads.Future[None](), mock.Mock(__repr__=mock.Mock())
        future.add_done_callback(callback)
        future.set_result(None)
        future.remove_done_callback(callback)
        self.assertEqual(vars(type(callback))["__repr__"].call_count, 0)  # Ctrl-C is lost in there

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
        other = lockd.Client(timeout=TIMEOUT)
        self.addCleanup(other.close)

        def finalize(action: Callable[[], object]) -> None:
            finished: queue.Queue[object] = queue.Queue()
            client._worker.call_soon(lambda: finished.put(action()))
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
            wait_until(lambda: not other.get(name))
        finalize(acquire)
        lock = client.lock(name, wait=TIMEOUT)
        finalize(client.close)
        self.assertTrue(lock.wait_ended(TIMEOUT))
        self.assertRaises(lockd.Lost, lock.release)
        wait_until(lambda: not other.get(name))
