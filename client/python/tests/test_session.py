"""Tests for the low-level Session API, which must stay compatible with version 0.1.0."""

import contextlib
import pickle
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from tests.support import NODE, TIMEOUT, break_hold, count_waiters, simulate_suspend, wait_until


class SessionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name = self.id()
        self.first, self.second = lockd.Session([NODE], 600, 0, "first"), lockd.Session([NODE], ttl=600)
        self.addCleanup(self.first.close)
        self.addCleanup(self.second.close)

    @contextlib.contextmanager
    def assert_rejected(self, code: int) -> Iterator[None]:
        with self.assertRaises(lockd.Rejected) as caught:
            yield
        self.assertEqual(caught.exception.code, code)

    def test_wait_and_timeout(self) -> None:
        hold = self.first.acquire(self.name, self.name + "/too")
        for code, wait, timeout in [(5, 0, None), (6, 0.01, None), (7, None, 0.01)]:
            with self.assert_rejected(code):
                self.second.acquire(self.name, wait=wait, timeout=timeout)
        self.assertEqual(count_waiters(self.name), 0)
        waiter = ThreadPoolExecutor().submit(self.second.acquire, self.name)
        wait_until(lambda: count_waiters(self.name))
        self.first.release(hold)
        next_hold = waiter.result()
        self.assertEqual(
            (next_hold.floor, next_hold.previous_end_reason, next_hold.previous_token),
            (next_hold.token, lockd.RELEASED, hold.token),
        )
        self.assertEqual(
            self.first.check((self.name, hold.token), (self.name, next_hold.token)), [lockd.STALE, lockd.VALID]
        )
        with self.assert_rejected(8):
            self.first.release(hold)

    def test_reentry_and_set_value(self) -> None:
        hold = self.first.acquire(self.name, owner=7, mode=lockd.SHARED)
        self.assertIs(self.first.acquire(self.name, owner=7, mode=lockd.SHARED, reentrant=True), hold)
        self.first.release(hold)
        self.first.set_value(hold, b"v")
        self.assertEqual((self.second.get(self.name) or {})["holders"][0][10], b"v")
        self.first.release(hold)
        self.assertIsNone(self.second.get(self.name))

    def test_grant_for_an_interrupted_caller_is_released(self) -> None:
        lease = self.second.lease(self.name + "/take", ttl=600)
        calls: dict[str, Callable[[], object]] = {
            "/lock": lambda: self.first.acquire(self.name + "/lock"),
            "/lease": lambda: self.first.lease(self.name + "/lease", ttl=600),
            "/take": lambda: self.first.take(lease, ttl=600),
        }
        for suffix, call in calls.items():
            with mock.patch("lockd._job.flush_telemetry", side_effect=KeyboardInterrupt):
                self.assertRaises(KeyboardInterrupt, call)
            self.second.acquire(self.name + suffix, wait=TIMEOUT)

    def test_leases(self) -> None:
        lease = self.first.lease(self.name, ttl=100)
        self.first.renew(lease, ttl=300)
        self.assertTrue(100 < lease.valid() < 300)
        taken = self.second.take(pickle.loads(pickle.dumps(lease)), ttl=100)
        self.assertEqual(taken.previous_end_reason, lockd.HANDED_OVER)
        with self.assert_rejected(9):
            self.first.renew(lease, ttl=100)
        self.second.close()
        self.assertGreater(taken.valid(), 0)
        self.first.release_lease(taken)
        self.assertEqual(self.first.check((self.name, taken.token)), [lockd.FREE])

    def test_ended_lease_has_no_validity(self) -> None:
        lease = self.first.lease(self.name, ttl=600)
        copy = pickle.loads(pickle.dumps(lease))
        taken = self.first.take(copy, ttl=600)
        self.assertEqual((lease.valid(), copy.valid()), (0, 0))
        copy = pickle.loads(pickle.dumps(taken))
        self.second.release_lease(copy)
        self.assertEqual(copy.valid(), 0)
        with self.assert_rejected(9):
            self.first.renew(taken, ttl=600)
        self.assertEqual(taken.valid(), 0)

    def test_break_marks_hold_as_revoked(self) -> None:
        hold = self.first.acquire(self.name)
        break_hold(self.name, hold.token, grace=300)
        wait_until(lambda: hold.revoked)
        self.assertEqual(hold.revoked, lockd.BROKEN)

    def test_session_is_lost_after_suspend(self) -> None:
        hold = self.first.acquire(self.name)
        self.assertEqual((self.first.address, self.first.lost, self.first.jeopardy()), (NODE, None, False))
        with simulate_suspend(600):
            self.assertEqual(self.first.valid(), 0)
            self.assertRaises(lockd.Lost, self.first.release, hold)
            with lockd.Session([NODE]) as third:
                self.assertGreater(third.acquire(self.name).token, hold.token)
        self.assertRaises(lockd.Lost, self.first.get, self.name)

    def test_ttl_out_of_bounds(self) -> None:
        with self.assert_rejected(15):
            lockd.Session([NODE], ttl=0.5)

    def test_public_id_matches_holder(self) -> None:
        self.first.acquire(self.name)
        self.assertEqual((self.first.get(self.name) or {})["holders"][0][1], [self.first.id, self.first.index])

    def test_close_in_a_signal_handler_returns(self) -> None:
        session = lockd.Session([NODE], ttl=1)
        with session._worker._runner._mutex:  # simulate a signal that interrupts a request
            session.close()
        wait_until(lambda: session.lost)
        self.assertRaises(lockd.Lost, session.get, self.name)
