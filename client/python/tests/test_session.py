"""Session as it was released in 041f25d."""

import contextlib
import pickle
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import lockd
from tests.support import NODE, break_hold, suspended, until, waiters


class SessionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name = self.id()
        self.first, self.second = lockd.Session([NODE], 600, 0, "first"), lockd.Session([NODE], ttl=600)
        self.addCleanup(self.first.close)
        self.addCleanup(self.second.close)

    @contextlib.contextmanager
    def refused(self, code: int) -> Iterator[None]:
        with self.assertRaises(lockd.Refused) as caught:
            yield
        self.assertEqual(caught.exception.code, code)

    def test_waits(self) -> None:
        hold = self.first.acquire(self.name, self.name + "/too")
        for code, wait, timeout in [(5, 0, None), (6, 0.01, None), (7, None, 0.01)]:
            with self.refused(code):
                self.second.acquire(self.name, wait=wait, timeout=timeout)
        self.assertEqual(waiters(self.name), 0)
        waiter = ThreadPoolExecutor().submit(self.second.acquire, self.name)
        until(lambda: waiters(self.name))
        self.first.release(hold)
        later = waiter.result()
        self.assertEqual((later.floor, later.how_previous, later.token_previous), (later.token, lockd.RELEASED, hold.token))
        self.assertEqual(self.first.check((self.name, hold.token), (self.name, later.token)), [lockd.STALE, lockd.VALID])
        with self.refused(8):
            self.first.release(hold)

    def test_levels_and_values(self) -> None:
        hold = self.first.acquire(self.name, owner=7, mode=lockd.SHARED)
        self.assertIs(self.first.acquire(self.name, owner=7, mode=lockd.SHARED, reentrant=True), hold)
        self.first.release(hold)
        self.first.set_value(hold, b"v")
        self.assertEqual((self.second.get(self.name) or {})["holders"][0][10], b"v")
        self.first.release(hold)
        self.assertIsNone(self.second.get(self.name))

    def test_leases(self) -> None:
        lease = self.first.lease(self.name, ttl=100)
        self.first.renew(lease, ttl=300)
        self.assertTrue(100 < lease.valid() < 300)
        taken = self.second.take(pickle.loads(pickle.dumps(lease)), ttl=100)
        self.assertEqual(taken.how_previous, lockd.HANDED_ON)
        with self.refused(9):
            self.first.renew(lease, ttl=100)
        self.second.close()
        self.assertGreater(taken.valid(), 0)
        self.first.release_lease(taken)
        self.assertEqual(self.first.check((self.name, taken.token)), [lockd.FREE])

    def test_validity_of_a_lease_stops_when_it_ends(self) -> None:
        lease = self.first.lease(self.name, ttl=600)
        copy = pickle.loads(pickle.dumps(lease))
        taken = self.first.take(copy, ttl=600)
        self.assertEqual((lease.valid(), copy.valid()), (0, 0))
        copy = pickle.loads(pickle.dumps(taken))
        self.second.release_lease(copy)
        self.assertEqual(copy.valid(), 0)
        with self.refused(9):
            self.first.renew(taken, ttl=600)
        self.assertEqual(taken.valid(), 0)

    def test_revoked(self) -> None:
        hold = self.first.acquire(self.name)
        break_hold(self.name, hold.token, grace=300)
        until(lambda: hold.revoked)
        self.assertEqual(hold.revoked, lockd.BROKEN)

    def test_lost(self) -> None:
        hold = self.first.acquire(self.name)
        self.assertEqual((self.first.address, self.first.lost, self.first.jeopardy()), (NODE, None, False))
        with suspended(600):
            self.assertEqual(self.first.valid(), 0)
            self.assertRaises(lockd.Lost, self.first.release, hold)
            with lockd.Session([NODE]) as third:
                self.assertGreater(third.acquire(self.name).token, hold.token)
        self.assertRaises(lockd.Lost, self.first.get, self.name)

    def test_ttl_out_of_bounds(self) -> None:
        with self.refused(15):
            lockd.Session([NODE], ttl=0.5)

    def test_finds_itself_among_the_holders(self) -> None:
        self.first.acquire(self.name)
        self.assertEqual((self.first.get(self.name) or {})["holders"][0][1], [self.first.id, self.first.index])

    def test_close_in_a_signal_handler_returns(self) -> None:
        session = lockd.Session([NODE], ttl=1)
        with session._life.ended._condition:  # the signal has interrupted valid
            session.close()
        until(lambda: session.lost)
        self.assertRaises(lockd.Lost, session.get, self.name)
