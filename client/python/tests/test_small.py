"""Tests for small.py, the minimal client from level 1 of client/README.md."""

import socket
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import small
from tests.support import NODE, TIMEOUT, ClientTest, count_waiters, wait_until

NOMINATE, SUCCESSOR_READY = 0x1B, 0x48


class SmallTest(ClientTest):
    def test_mutual_exclusion(self) -> None:
        first, second = small.Session(NODE, TIMEOUT), small.Session(NODE, TIMEOUT)
        token = first.acquire(self.name)
        self.assertRaisesRegex(small.Rejected, "^5$", second.acquire, self.name, 0)
        self.assertRaisesRegex(small.Rejected, "^6$", second.acquire, self.name, small.SECOND // 100)
        self.assertRaisesRegex(small.Rejected, "15,", second.acquire, "")
        waiter = ThreadPoolExecutor().submit(second.acquire, self.name)
        wait_until(lambda: count_waiters(self.name))
        first.release(self.name, token)
        self.assertFalse(first.holds(token))
        self.assertTrue(second.holds(waiter.result()))
        second.close()
        self.assertFalse(second.holds(waiter.result()))
        self.assertGreater(first.acquire(self.name), waiter.result())

    def test_keepalives_extend_validity(self) -> None:
        session = small.Session(NODE, ttl=8)
        token, opened = session.acquire(self.name), session.deadline
        wait_until(lambda: session.deadline > opened + small.SECOND)
        self.assertTrue(session.holds(token))
        with mock.patch.object(small, "now", lambda: session.deadline):
            self.assertFalse(session.holds(token))
            self.assertRaises(small.Lost, session.release, self.name, token)

    def test_disconnect_ends_session(self) -> None:
        session = small.Session(NODE, ttl=600)
        token = session.acquire(self.name)
        session.sock.shutdown(socket.SHUT_RDWR)
        wait_until(lambda: not session.holds(token))
        self.assertRaises(small.Lost, session.acquire, self.name)

    def test_hands_over_to_a_waiting_client(self) -> None:
        session = small.Session(NODE, TIMEOUT)
        token = session.acquire(self.name)
        waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
        wait_until(lambda: count_waiters(self.name))
        with mock.patch.object(session, "_handle_message", wraps=session._handle_message) as handler:
            session._call(NOMINATE, session._next_header(), self.name, token, 0, 0)
            wait_until(lambda: any(call.args[0] == SUCCESSOR_READY for call in handler.call_args_list))
        session.close()
        self.assertTrue(waiter.result().held)
