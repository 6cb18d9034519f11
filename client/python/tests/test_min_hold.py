"""Tests for minimum holds."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from unittest import mock

import lockd
from lockd import wire
from lockd._connection import Connection
from lockd._messages import Reply
from lockd._transport import Transport
from tests.support import ClientTest, wait_until


class MinHoldTest(ClientTest):
    @contextlib.contextmanager
    def lose_first_grant(self) -> Iterator[list[int]]:
        """End the session when the next grant arrives. The list receives the grant's token."""
        handle_response, lost = Transport._handle_response, list[int]()

        def intercept(transport: Transport, conn: Connection, request_id: int, response: Reply) -> None:
            outcome = response.outcome if isinstance(response, Reply) else None
            if not lost and outcome and outcome.code in (wire.GRANTED, wire.REENTERED) and transport.listener:
                lost.append(outcome.token)
                transport.listener.end("lost")
            handle_response(transport, conn, request_id, response)

        with mock.patch.object(Transport, "_handle_response", intercept):
            yield lost

    def test_lock_stays_unavailable_after_release_and_close(self) -> None:
        self.client.lock(self.name, at_least="1h").release()
        self.client.close()
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_grant_that_is_lost_with_its_session_is_released(self) -> None:
        with self.lose_first_grant() as lost, self.client.lock(self.name, at_least=600, wait=0) as lock:
            self.assertGreater(lock.token, lost[0])

    def test_cleanup_keeps_minimum_holds_that_callers_received(self) -> None:
        self.client.lock(self.name, slots=3, at_least=600).release()
        self.other.lock(self.name, slots=3, at_least=600).release()
        with self.lose_first_grant():
            self.assertEqual(self.client.lock(self.name, slots=3, at_least=600, wait=0).slot, 2)
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, slots=3, wait=0)

    def test_cleanup_of_a_reentry_keeps_the_enclosing_hold(self) -> None:
        outer = self.client.lock(self.name)
        with self.lose_first_grant(), self.assertRaises(lockd.Error):
            self.client.lock(self.name, parent=outer, reentrant=True, at_least=600, wait=0)
        self.client.close()
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_grant_for_an_interrupted_caller_is_not_retained(self) -> None:
        grant, worker = self.client.lock(self.name, at_least=600)._grant, self.client._worker
        worker.call_soon(lambda: worker.engine.discard(grant))
        wait_until(grant.error)
        self.assertTrue(self.other.lock(self.name, wait=30).held)

    def test_invalid_values(self) -> None:
        for at_least in 0, -1, "31d", True:
            with self.assertRaisesRegex(lockd.Invalid, "at_least"):
                self.client.lock(self.name, at_least=at_least)
        with self.assertRaisesRegex(lockd.Invalid, "at_least does not apply to a lease"):
            self.client.lease(self.name, ttl=600, at_least=1)
