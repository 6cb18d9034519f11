"""Tests for get, list and break_lock, beyond the shared scenarios."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import wire
from lockd._engine import Engine
from lockd._transport import Transport
from tests.support import ClientTest, count_waiters, wait_until


class OperatorTest(ClientTest):
    def test_get(self) -> None:
        self.assertIsNone(self.client.get(self.name))
        lease = self.client.lease(self.name, ttl="1h", slots=3, count=3)
        ThreadPoolExecutor().submit(self.other.lock, self.name, slots=3, count=2, wait="2h", priority=4, value="v")
        wait_until(lambda: count_waiters(self.name))
        info = self.client.get(self.name, liveness=True)
        assert info
        self.assertEqual((info.name, info.slots, info.waiting, info.newest), (self.name, 3, 1, lease.token))
        (holder,), (waiter,) = info.holders, info.waiters
        self.assertEqual((holder.names, holder.ended, holder.retained), ((self.name,), None, None))
        self.assertAlmostEqual(holder.held_for + (holder.expires_in or 0), 3600)
        self.assertEqual((waiter.mode, waiter.count, waiter.priority, waiter.value), ("slot", 2, 4, b"v"))
        self.assertEqual((waiter.pid, waiter.names, bool(waiter.liveness)), (os.getpid(), (self.name,), True))
        self.assertGreater(waiter.expires_in or 0, 3600)
        counts = self.client.get(self.name, limit=0, stale=True)
        self.assertEqual(counts and (counts.holders, counts.waiters, counts.waiting), ([], [], 1))

    def test_valid_tokens(self) -> None:
        first, second = (self.client.lock(self.name, slots=2).token for _ in range(2))
        tokens = [first, *range(second + 1, second + 2 * wire.MAX_TOKENS), second]
        self.assertEqual(self.client.valid_tokens(self.name, iter(tokens)), [first, second])
        self.assertRaisesRegex(TypeError, "tokens", self.client.valid_tokens, self.name, str(first))

    def test_retained_hold(self) -> None:
        self.client.lock(self.name, at_least="1h").release()
        self.assertEqual([holder.retained for holder in self.client.holders(self.name)], ["released"])

    def test_list_reads_all_pages(self) -> None:
        names = [f"{self.name}/{suffix}" for suffix in ("a", "b", "z", "\uffff", "\U0001f512")]
        self.client.lock(self.name, *names)
        for page_size in 1, 2, 5:
            self.assertEqual([lock.name for lock in self.client.list(self.name + "/", page_size=page_size)], names)
        self.assertEqual([lock.name for lock in self.client.list(self.name, after=names[2])], names[3:])

    def test_list_continues_after_a_page_of_hidden_locks(self) -> None:
        pages = [[1, 1, 0, 0, True, None, "hidden"], [2, 1, 0, 0, False, [["visible", 0, 1, 0, 7]], ""]]
        with mock.patch.object(Engine, "read", side_effect=pages) as read:
            self.assertEqual(list(self.client.list()), [lockd.Summary("visible", 0, 1, 0, 7)])
        self.assertEqual(read.call_args.args[1][2], "hidden")

    def test_immediate_break_ends_the_lease_of_the_operator(self) -> None:
        lease = self.client.lease(self.name, ttl=600)
        self.client.break_lock(self.name, lease.token, by="oncall", reason="stuck", now=True)
        self.assertEqual(str(lease.lost), "hold broken by oncall: stuck")
        self.assertRaisesRegex(lockd.NotHeld, str(lease.token), self.client.break_lock, self.name, lease.token)

    def test_immediate_break_without_a_response_ends_the_lease(self) -> None:
        lease = self.client.lease(self.name, ttl=600)
        with mock.patch.object(Transport, "_handle_response", lambda *_: self.client._worker.engine.calls.cancel()):
            self.assertRaises(lockd.Closed, self.client.break_lock, self.name, lease.token, now=True)
        self.assertIsInstance(lease.lost, lockd.Broken)
