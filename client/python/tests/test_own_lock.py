"""Tests for requests that can never be granted, and for the order of one client's requests."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import unittest
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool
from typing import Any
from unittest import mock

import lockd
from tests.support import TIMEOUT, ClientTest, count_waiters, is_queued, wait_until


class BlockingTest(ClientTest):
    def assert_already_held(self, call: Callable[..., object], *args: object, **options: object) -> None:
        with self.assertRaisesRegex(lockd.Deadlock, "already held") as caught:
            call(*args, **options)
        self.assertEqual(caught.exception.kind, "invalid")

    def test_every_kind_of_request_fails(self) -> None:
        client, name = self.client, self.name
        for is_lease in False, True:
            with client.lease(name + "/2", name, ttl=600) if is_lease else client.lock(name, shared=True):
                self.assert_already_held(client.lock, name, wait=1)
                self.assert_already_held(client.lock, name + "/3", name, wait=1)
                self.assert_already_held(client.lock, name, reentrant=True, wait=1)
                self.assert_already_held(client.lease, name, ttl=600, wait=1)
                self.assert_already_held(client.lead, name, print)
                self.assertIsNone(lockd.run_once(name, at_least=0, client=client)(lambda: "ran")())
        for _ in client.campaign(name):
            self.assert_already_held(client.lock, name, wait=1)
            break

    def test_block_of_a_generator_belongs_to_its_thread(self) -> None:
        @contextlib.contextmanager
        def locked() -> Iterator[None]:
            with self.client.lock(self.name):
                yield

        with locked():
            self.assert_already_held(self.client.lock, self.name, wait=1)
        with contextlib.ExitStack() as stack:
            stack.enter_context(locked())
            self.assert_already_held(self.client.lock, self.name, wait=1)

    def test_block_that_a_pool_has_entered_does_not_enclose_its_next_call(self) -> None:
        def steps() -> Iterator[None]:
            with self.client.lock(self.name):
                yield

        def unrelated() -> None:
            for reentrant in False, True:
                self.assertRaises(lockd.NotAcquired, self.client.lock, self.name, reentrant=reentrant, wait=0.01)

        with ThreadPool(1) as pool:
            pool.apply(next, [generator := steps()])
            pool.apply(unrelated)
            list(generator)
            with contextlib.ExitStack() as stack:
                pool.apply(lambda: stack.enter_context(contextlib.contextmanager(steps)()))
                pool.apply(unrelated)
            with contextlib.ExitStack() as stack:
                pool.apply(stack.enter_context, [contextlib.contextmanager(steps)()])
                pool.apply(unrelated)

    def test_return_from_a_loop_drops_its_campaign(self) -> None:
        def run() -> lockd.Lock:
            campaign = self.client.campaign(self.name)
            for leadership in campaign:
                self.assert_already_held(self.client.lock, self.name, wait=1)
                return leadership
            raise AssertionError("not elected")

        self.assertFalse(run().held)

    def test_try_is_busy_without_a_parent(self) -> None:
        with self.client.lock(self.name) as lock, self.client.lock(self.name + "/2", slots=1):
            self.assertRaises(lockd.NotAcquired, self.client.lock, self.name, wait=0)
            self.assertRaises(lockd.NotAcquired, self.client.lock, self.name + "/2", slots=1, wait=0)
            self.assertRaises(lockd.NotAcquired, self.client.lock, self.name, reentrant=True, parent=None, wait=0)
            self.assertRaises(lockd.Deadlock, self.client.lock, self.name, parent=lock, wait=0)

    def test_slots_fail_only_if_the_own_holds_leave_too_few(self) -> None:
        with self.client.lock(self.name, slots=3, count=2), self.client.lock(self.name, slots=3):
            self.assert_already_held(self.client.lock, self.name, slots=3, wait=1)

    def test_other_requests_queue(self) -> None:
        def assert_busy(client: lockd.Client) -> None:
            self.assertRaises(lockd.NotAcquired, client.lock, self.name, wait=0)

        with self.client.lock(self.name, shared=True), ThreadPoolExecutor() as pool:
            self.client.lock(self.name, shared=True).release()
            assert_busy(self.other)
            pool.submit(contextvars.copy_context().run, assert_busy, self.client).result()
            contextvars.Context().run(assert_busy, self.client)  # another request on a pool's thread
        self.client.lock(self.name)  # a handle can be passed on
        assert_busy(self.client)

    def test_reentry_needs_no_parent(self) -> None:
        with self.client.lock(self.name, reentrant=True, value="v") as outer:
            with self.client.lock(self.name + "/2"), self.client.lock(self.name, reentrant=True, wait=0) as inner:
                self.assertEqual(inner.token, outer.token)
                self.client.lock(self.name, reentrant=True, value="v").release()
                self.assertRaises(lockd.Invalid, self.client.lock, self.name, reentrant=True, value="other")
            self.assertTrue(self.other.check_token(self.name, outer.token))

    def test_options_that_a_call_cannot_honor(self) -> None:
        client: Any = self.client
        for option in "at_least", "at_most", "background_release", "reentrant", "retry_failed":
            self.assertRaisesRegex(lockd.Invalid, option, client.lease, self.name, ttl=1, **{option: True})
        for option in "slots", "shared", "wait", "delay":
            self.assertRaisesRegex(lockd.Invalid, option, client.lead, self.name, print, **{option: 1})
        self.assertRaises(lockd.Invalid, client.lock, self.name, reentrant=True, slots=2)


class AsyncTest(ClientTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.locks = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.addAsyncCleanup(self.locks.aclose)

    async def request(self, **options: Any) -> int:
        async with self.locks.lock(self.name, timeout=TIMEOUT / 6, **options) as lock:
            return lock.token

    async def test_awaited_task_is_part_of_the_block(self) -> None:
        async def in_group(work: Any) -> None:
            assert sys.version_info >= (3, 11)
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(work)
            except Exception as error:
                raise error.args[1][0] from None

        async def wait(work: Any) -> None:
            await asyncio.wait([task := asyncio.create_task(work)])
            task.result()

        async def later(work: Any) -> None:
            task = asyncio.create_task(work)
            await asyncio.to_thread(wait_until, lambda: is_queued(self.locks))
            await task

        ways: list[Callable[[Any], Awaitable[object]]] = [
            asyncio.create_task,
            asyncio.gather,
            lambda work: asyncio.wait_for(asyncio.gather(work), TIMEOUT),
            wait,
            later,
            *([in_group] if sys.version_info >= (3, 11) else []),
        ]
        async with self.locks.lock(self.name) as lock:
            with self.assertRaises(lockd.Deadlock):
                await self.request()
            self.assertEqual(await self.request(reentrant=True), lock.token)
            for way in ways:
                for reentrant in False, True:
                    with self.assertRaises(lockd.Deadlock, msg=way):
                        await way(self.request(reentrant=reentrant))
            await asyncio.gather(self.request(reentrant=True, parent=lock))
        self.assertEqual(count_waiters(self.name), 0)

    async def test_loop_that_fills_an_exit_stack_nests_its_blocks(self) -> None:
        with self.assertRaises(lockd.Deadlock):
            async with contextlib.AsyncExitStack() as stack:
                for _ in range(2):
                    await stack.enter_async_context(self.locks.lock(self.name, wait=1))

    async def test_campaign_loop_encloses_its_body(self) -> None:
        async for _ in self.locks.campaign(self.name):
            with self.assertRaises(lockd.Deadlock):
                await self.request()
            break

    async def test_task_that_may_outlast_the_block_queues(self) -> None:
        async with self.locks.lock(self.name) as lock:
            task = asyncio.create_task(self.request(reentrant=True))
            task.add_done_callback(asyncio.create_task(asyncio.sleep(0)).cancel)
            await asyncio.wait([task], timeout=0.05)
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(asyncio.shield(task), 0.05)
        self.assertGreater(await task, lock.token)

    async def test_block_of_an_abandoned_generator_is_about_to_end(self) -> None:
        async def holds() -> AsyncIterator[None]:
            async with self.locks.lock(self.name):
                yield

        async for _ in self.locks.campaign(self.name):
            break
        async for _ in holds():
            break
        self.assertTrue(await self.request())

    async def test_requests_are_granted_in_call_order(self) -> None:
        async def run(number: int) -> None:
            options: Any = {"at_most": 600} if number % 3 == 0 else {}  # these take longer to be sent
            async with self.locks.lock(self.name, **options):
                order.append(number)

        for _ in "without a session", "with a session":
            order: list[int] = []
            await asyncio.gather(*map(run, range(60)))
            self.assertEqual(order, list(range(60)))

    @mock.patch("lockd._lock_jobs.MAX_PENDING", 1)
    async def test_pending_requests_are_limited(self) -> None:
        with self.other.lock(self.name):
            first = asyncio.create_task(self.request())
            await asyncio.sleep(0)
            with self.assertRaisesRegex(lockd.Unavailable, "overloaded"):
                await self.request()
        self.assertTrue(await first)
