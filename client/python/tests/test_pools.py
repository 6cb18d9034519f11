"""Tests for pools and shards, beyond the shared scenarios."""

from __future__ import annotations

import asyncio
import queue
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import _messages, _shards, wire
from lockd._commands import Acquire
from lockd._engine import Engine
from lockd._grant import Grant
from lockd._request import Request
from lockd._session_state import SessionState
from lockd.errors import error_for_code
from tests import test_exit
from tests.support import TIMEOUT, ClientTest, wait_until

SETTLE = "10ms"
TOO_MANY_HOLDS = 17


class PoolTest(ClientTest):
    def test_invalid_definitions(self) -> None:
        cases: list[tuple[dict[str, Any], str]] = [
            ({}, "either count or items"),
            ({"count": 1, "items": ["a"]}, "either count or items"),
            ({"count": 0}, "invalid count 0"),
            ({"count": 100_001}, "invalid count 100001"),
            ({"items": []}, "between 1 and 100000 items"),
            ({"items": "ab"}, "list of str"),
            ({"items": [1]}, "each item must be a str"),
            ({"items": ["a", "a"]}, 'duplicate item "a"'),
            ({"count": 1, "settle": 0}, "settle must be positive"),
            ({"count": 1, "settle": "2h"}, "settle time"),
        ]
        for arguments, message in cases:
            with self.subTest(message), self.assertRaisesRegex(lockd.Invalid, message):
                self.client.set_pool(self.name, **arguments)
        with self.client.lock(self.name), self.assertRaisesRegex(lockd.WrongKind, "in use as a lock"):
            self.client.set_pool(self.name, count=1)

    def test_options_that_a_pool_cannot_honor(self) -> None:
        options: dict[str, Any] = {"shared": True, "slots": 2, "reentrant": True, "at_least": 1, "every": "1h"}
        options |= {"retry_failed": True, "expect_every": 60, "prepare": print}
        for option, value in options.items():
            with self.subTest(option), self.assertRaisesRegex(lockd.Invalid, f"any_item and {option} "):
                self.client.lock(self.name, any_item=True, **{option: value})
        self.assertRaisesRegex(lockd.Invalid, "one pool", self.client.lock, "a", "b", any_item=True)

    def test_nested_blocks_get_different_items(self) -> None:
        self.client.set_pool(self.name, count=2)
        with self.client.lock(self.name, any_item=True) as first, self.client.lock(self.name, any_item=True) as second:
            self.assertEqual(first.names + second.names, (self.name + "/0", self.name + "/1"))
            self.assertEqual((second.item, second.pool_count), ("1", 2))
            self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, any_item=True, wait=0)
        lease = self.other.lease(self.name, ttl=600, any_item=True, wait=0)
        self.client.release_lease(lease.ref)
        self.assertEqual(self.client.holders(lease.names[0]), [])

    def test_repeated_grant_without_an_item_is_lost(self) -> None:
        self.client.set_pool(self.name, count=1)
        read_grant = SessionState.read_grant

        def drop_item(session: SessionState, command: Acquire, outcome: _messages.Outcome) -> Grant | lockd.Error:
            return read_grant(session, command, outcome._replace(item=""))

        with mock.patch.object(SessionState, "read_grant", drop_item):
            lock = self.client.lock(self.name, any_item=True)
        self.assertRaises(lockd.Lost, lock.release)

    def test_outcome_of_a_node_without_pools(self) -> None:
        outcome = _messages.bare_outcome(wire.GRANTED, 1, 1)
        self.assertEqual(_messages.decode_reply([1, 2, 3, list(outcome[:12])]).outcome, outcome)
        self.assertRaises(TypeError, _messages.decode_reply, [1, 2, 3, list(outcome[:11])])


class ShardsTest(test_exit.ProgramTest):
    def setUp(self) -> None:
        super().setUp()
        self.started: queue.Queue[lockd.Lock] = queue.Queue()

    def work(self, shard: lockd.Lock) -> None:
        self.started.put(shard)
        shard.wait_ended()

    def join(self, client: lockd.Client, function: Callable[[lockd.Lock], object]) -> Future[None]:
        executor = ThreadPoolExecutor(1)
        self.addCleanup(executor.shutdown, wait=False)
        return executor.submit(client.run_shards, self.name, function, value="address")

    def test_member_with_a_thousand_shards(self) -> None:
        self.other.set_pool(self.name, count=1000, settle=SETTLE)
        with self.other.watch(self.name) as events:
            member = self.join(self.client, self.work)
            self.assertEqual(next(event.value for event in events if event.kind == "granted"), b"address")
        shards = [self.started.get(timeout=TIMEOUT) for _ in range(1000)]
        self.assertEqual({shard.item for shard in shards if shard.held}, set(map(str, range(1000))))
        self.assertEqual([holder.shards for holder in self.other.holders(self.name)], [1000])
        self.assertTrue(self.client.shutdown(TIMEOUT))
        self.assertIsNone(member.result(TIMEOUT))
        self.assertEqual(list(self.other.list(self.name + "/")), [])
        self.client.run_shards(self.name, self.fail)  # a later call also returns

    def test_moving_shard_is_held_until_its_function_returns(self) -> None:
        self.other.set_pool(self.name, items=["old"], settle=SETTLE)
        may_return = threading.Event()
        self.addCleanup(may_return.set)

        def work(shard: lockd.Lock) -> None:
            self.work(shard)
            may_return.wait()

        self.join(self.client, work)
        shard = self.started.get(timeout=TIMEOUT)
        self.other.set_pool(self.name, items=["new"], settle=SETTLE)
        shard.wait_ended(TIMEOUT)
        self.assertIsInstance(shard.lost, lockd.Yielded)
        self.client.lock(self.name + "-barrier").release()  # it would follow an early release
        self.assertTrue(self.other.check_token(shard.names[0], shard.token))
        may_return.set()
        wait_until(lambda: not self.other.holders(shard.names[0]))

    def test_failure_is_logged_and_reported(self) -> None:
        self.other.set_pool(self.name, items=["error", "exit"], settle=SETTLE)

        def work(shard: lockd.Lock) -> None:
            if shard.previous_result.outcome == "failed":
                self.work(shard)
            elif shard.item == "exit":
                sys.exit(3)
            else:
                raise KeyError

        with self.assertLogs("lockd", "ERROR") as logs:
            self.join(self.client, work)
            codes = {self.started.get(timeout=TIMEOUT).previous_result.exit_code for _ in range(2)}
            wait_until(lambda: len(logs.output) == 2)
        self.assertEqual(codes, {None, 3})
        self.assertRegex(min(logs.output), f"(?s){self.name}/error.*KeyError")

    def test_rejected_request_keeps_the_membership(self) -> None:
        self.other.set_pool(self.name, count=1, settle=SETTLE)
        acquire, members = Engine.acquire, []

        async def reject_at_first(engine: Engine, request: Request) -> Grant:
            if request.mode == wire.EXCLUSIVE:
                members.append(repr(request.options))
                if len(members) <= _shards._QUEUED_REQUESTS:
                    raise error_for_code(TOO_MANY_HOLDS)
            return await acquire(engine, request)

        with mock.patch.object(Engine, "acquire", reject_at_first), self.assertLogs("lockd", "WARNING") as logs:
            self.join(self.client, self.work)
            self.started.get(timeout=TIMEOUT)
            wait_until(lambda: logs.output)
        self.assertEqual(len(set(members)), 1)

    def test_signal_lets_the_functions_finish(self) -> None:
        self.other.set_pool(self.name, count=1, settle=SETTLE)
        for action in "sys.exit()", "client.shutdown()":
            program = f"""
                import signal
                def work(shard):
                    os.kill(os.getpid(), signal.SIGTERM)
                    shard.wait_ended()
                    print(len(client.holders(name)), len(client.holders(name + "/0")))
                signal.signal(signal.SIGTERM, lambda *_: {action})
                with client:
                    client.run_shards(name, work)
            """
            with self.subTest(action):
                self.assertEqual(self.run_program(program), "0 1\n")
                self.wait_until_free("/0")

    def test_close_ends_the_call_with_an_error(self) -> None:
        self.other.set_pool(self.name, count=2, settle=SETTLE)
        member = self.join(self.client, self.work)
        self.started.get(timeout=TIMEOUT)
        self.client.close()
        self.assertRaises(lockd.Closed, member.result, TIMEOUT)
        wait_until(lambda: not any(lock.held for lock in self.other.list(self.name)))

    def test_thread_that_cannot_start_ends_the_membership(self) -> None:
        self.other.set_pool(self.name, count=2, settle=SETTLE)
        with mock.patch("lockd._blocking.threading") as threads:
            threads.Thread().start.side_effect = RuntimeError("can't start new thread")
            self.assertRaises(RuntimeError, self.client.run_shards, self.name, self.work)
        wait_until(lambda: not any(lock.held for lock in self.other.list(self.name)))

    def test_canceled_call_waits_for_its_functions(self) -> None:
        self.other.set_pool(self.name, count=1, settle=SETTLE)

        async def run() -> None:
            entered, stopping, may_return = asyncio.Event(), asyncio.Event(), asyncio.Event()

            async def work(_: lockd.AsyncLock) -> None:
                entered.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    stopping.set()
                    await may_return.wait()

            async with lockd.AsyncClient(ttl=600, timeout=TIMEOUT) as client:
                member = asyncio.create_task(client.run_shards(self.name, work))
                await entered.wait()
                member.cancel()
                await stopping.wait()
                self.assertEqual(await client.holders(self.name), [])
                self.assertEqual(len(await client.holders(self.name + "/0")), 1)
                self.assertFalse(member.done())
                may_return.set()
                await asyncio.wait([member])
                self.assertTrue(member.cancelled())
                self.assertEqual(await client.holders(self.name + "/0"), [])

        asyncio.run(run())

    def test_blocking_client_rejects_an_async_function(self) -> None:
        self.assertRaises(lockd.InvalidType, self.client.run_shards, self.name, asyncio.sleep)
