"""Level 1 of client/README.md makes a client that holds locks, and knows when it has lost them."""

import socket
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import small
from tests.support import NODE, PATIENCE, ClientTest, until, waiters

NOMINATE, SUCCESSOR_READY = 0x1B, 0x48


class SmallTest(ClientTest):
    def test_takes_turns(self) -> None:
        first, second = small.Session(NODE, PATIENCE), small.Session(NODE, PATIENCE)
        token = first.acquire(self.name)
        self.assertRaisesRegex(small.Refused, "^5$", second.acquire, self.name, 0)
        self.assertRaisesRegex(small.Refused, "^6$", second.acquire, self.name, small.SECOND // 100)
        self.assertRaisesRegex(small.Refused, "15,", second.acquire, "")
        waiter = ThreadPoolExecutor().submit(second.acquire, self.name)
        until(lambda: waiters(self.name))
        first.release(self.name, token)
        self.assertFalse(first.holds(token))
        self.assertTrue(second.holds(waiter.result()))
        second.close()
        self.assertFalse(second.holds(waiter.result()))
        self.assertGreater(first.acquire(self.name), waiter.result())

    def test_holds_as_long_as_it_is_confirmed(self) -> None:
        session = small.Session(NODE, ttl=8)
        token, opened = session.acquire(self.name), session.until
        until(lambda: session.until > opened + small.SECOND)
        self.assertTrue(session.holds(token))
        with mock.patch.object(small, "now", lambda: session.until):
            self.assertFalse(session.holds(token))
            self.assertRaises(small.Lost, session.release, self.name, token)

    def test_is_lost_with_its_connection(self) -> None:
        session = small.Session(NODE, ttl=600)
        token = session.acquire(self.name)
        session.link.shutdown(socket.SHUT_RDWR)
        until(lambda: not session.holds(token))
        self.assertRaises(small.Lost, session.acquire, self.name)

    def test_hands_over_to_a_waiting_client(self) -> None:
        session = small.Session(NODE, PATIENCE)
        token = session.acquire(self.name)
        waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
        until(lambda: waiters(self.name))
        with mock.patch.object(session, "_take", wraps=session._take) as heard:
            session._ask(NOMINATE, session._request(), self.name, token, 0, 0)
            until(lambda: any(call.args[0] == SUCCESSOR_READY for call in heard.call_args_list))
        session.close()
        self.assertTrue(waiter.result().held)
