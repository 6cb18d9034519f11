"""Tests that no with block keeps working unnoticed under a lock that has ended."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import itertools
import sys
import threading
import unittest
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import _nesting
from lockd._threads import Caller
from tests.support import TIMEOUT, break_hold, count_waiters, wait_until

Action = Callable[[lockd.AsyncLeasedLock], Awaitable[object]]


class BlockTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.name = self.id()
        self.client, self.other = lockd.AsyncClient(ttl=600, timeout=TIMEOUT), lockd.Client(timeout=TIMEOUT)
        self.addAsyncCleanup(self.client.aclose)
        self.addCleanup(self.other.close)
        self.endings: dict[str, Action] = {
            "release": lambda lease: lease.release(),
            "delay": lambda lease: lease.release(after=1),
            "release_lease": lambda lease: self.client.release_lease(lease.ref),
            "take_lease": lambda lease: self.client.take_lease(lease.ref, 600),
        }

    async def start_block(self, lock: lockd.AsyncLock) -> asyncio.Task[None]:
        """Return a task that waits inside the lock's block."""

        async def work() -> None:
            async with lock:
                await lock.wait_ended()
                await asyncio.sleep(0)
                self.fail("the body was not canceled")

        task = asyncio.create_task(work())
        await asyncio.sleep(0)
        return task

    async def assert_lost(self, task: asyncio.Task[None]) -> None:
        with self.assertRaises(lockd.Lost):
            await task

    async def test_end_by_another_task_cancels_the_body(self) -> None:
        self.endings["thread"] = lambda lease: asyncio.to_thread(asyncio.run, lease.release())
        self.endings["break"] = lambda lease: self.client.break_lock(lease.names[0], lease.token, now=True)
        for kind, end in self.endings.items():
            with self.subTest(kind):
                lease = await self.client.lease(f"{self.name}/{kind}", ttl=600)
                task = await self.start_block(lease)
                await end(lease)
                await self.assert_lost(task)

    async def test_handover_by_another_task_cancels_the_body(self) -> None:
        lock = await self.client.lock(self.name)
        task, successor = await self.start_block(lock), asyncio.create_task(self.client.lock(self.name))
        while not ((info := await self.client.get(self.name)) and info.waiters):
            pass
        await lock.hand_over()
        await successor
        await self.assert_lost(task)

    async def test_release_by_a_callback_cancels_the_body(self) -> None:
        releases: list[asyncio.Task[None]] = []
        with self.assertRaises(lockd.Lost):
            async with self.client.lock(self.name) as lock:
                lock.on_breaking(lambda _: releases.append(asyncio.create_task(lock.release())))
                break_hold(self.name, lock.token, grace=3600)
                await lock.wait_ended()
                await asyncio.sleep(0)
        await releases[0]

    async def test_body_continues_after_its_own_release(self) -> None:
        for kind, end in self.endings.items():
            for in_task in False, True:
                async with self.client.lease(f"{self.name}/{kind}/{in_task}", ttl=600) as lease:
                    await (asyncio.gather(end(lease)) if in_task else end(lease))
                    await self.client.get(self.name)
                    self.assertFalse(lease.held)

    async def test_inner_block_keeps_the_cancellation_of_the_outer_one(self) -> None:
        finished = False
        with self.assertRaises(lockd.Lost):
            async with self.client.lock(self.name) as outer:
                with contextlib.suppress(lockd.Lost):
                    async with self.client.lock(self.name + "/inner") as inner:
                        for lock in inner, outer:
                            break_hold(lock.names[0], lock.token, grace=0)
                        wait_until(lambda: inner.lost and outer.lost)
                        self.client._worker.close().result()  # the worker has notified the loop
                        await asyncio.sleep(TIMEOUT)
                finished = True
        self.assertFalse(finished)

    async def test_block_in_a_child_task_keeps_the_cancellation_of_the_outer_one(self) -> None:
        async def child() -> None:
            async with self.client.lock(self.name + "/inner"):
                with mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
                    self.client._worker.close().result()  # the worker has notified the loop
                await asyncio.sleep(TIMEOUT)

        # The rule for Python 3.10 works in all versions.
        with mock.patch("lockd._body.sys", version_info=(3, 10)), self.assertRaises(lockd.Lost):
            async with self.client.lock(self.name):
                with contextlib.suppress(lockd.Lost):
                    await asyncio.create_task(child())
                self.fail("the outer body continued")

    async def test_block_keeps_the_leadership_of_a_collected_campaign(self) -> None:
        async with await self.client.campaign(self.name).__anext__() as leadership:
            gc.collect()
            for _ in range(3):
                self.assertTrue(await self.client.check_token(self.name, leadership.token))
        campaign = self.other.campaign(self.name)
        with next(campaign) as blocking:
            del campaign
            gc.collect()
            self.assertTrue(blocking.held)
        self.assertIsNone(self.other.leader(self.name))

    async def test_iteration_leaves_the_release_to_another_tasks_block(self) -> None:
        async def work(lock: lockd.AsyncLock, finish: asyncio.Event) -> None:
            async with lock:
                try:
                    await asyncio.sleep(TIMEOUT)
                finally:
                    await finish.wait()

        campaign, finish = self.client.campaign(self.name), asyncio.Event()
        leadership = await campaign.__anext__()
        task = asyncio.create_task(work(leadership, finish))
        election = asyncio.ensure_future(campaign.__anext__())
        while not election.done() and not await asyncio.to_thread(count_waiters, self.name):
            pass
        self.assertEqual((leadership.held, self.other.valid_tokens(self.name, [leadership.token])), (False, [mock.ANY]))
        finish.set()
        await self.assert_lost(task)
        self.assertTrue((await election).held)

    async def test_iteration_signals_a_loss_to_another_threads_block(self) -> None:
        entered, lost = threading.Event(), threading.Event()

        def work(lock: lockd.Lock) -> None:
            with self.assertRaises(lockd.Lost), lock:
                lock.on_lost(lost.set)
                entered.set()
                self.assertTrue(lock.wait_ended(TIMEOUT) and lock.lost and lost.wait(TIMEOUT))
                self.assertTrue(self.other.check_token(self.name, lock.token))

        campaign = self.other.campaign(self.name)
        with ThreadPoolExecutor() as pool:
            worker = pool.submit(work, next(campaign))
            entered.wait(TIMEOUT)
            next(campaign)
        worker.result()

    async def test_iteration_resigns_under_a_block_of_its_own_task(self) -> None:
        campaign = self.client.campaign(self.name)
        async with await campaign.__anext__() as first:
            self.assertGreater((await campaign.__anext__()).token, first.token)

    async def test_block_leaves_the_release_of_a_lost_lock_to_another_threads_loop(self) -> None:
        def work(lock: lockd.Lock) -> None:
            with self.assertRaises(lockd.Broken), lock:
                break_hold(self.name, lock.token, grace=0)
                lock.wait_ended(TIMEOUT)

        for leadership in self.other.campaign(self.name):
            await asyncio.to_thread(work, leadership)
            self.assertTrue(self.other.holders(self.name))
            break
        self.assertEqual(self.other.holders(self.name), [])

    async def test_block_resigns_for_the_loop_of_another_thread(self) -> None:
        campaign = self.other.campaign(self.name)
        leadership = next(campaign)
        await asyncio.to_thread(lambda: leadership.__enter__().__exit__(None, None, None))
        self.assertEqual(self.other.holders(self.name), [])

    async def test_close_in_a_block_keeps_the_lock_of_another_threads_loop(self) -> None:
        campaign = self.other.campaign(self.name)
        leadership = await asyncio.to_thread(next, campaign)
        with self.assertRaises(lockd.Lost), leadership, mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
            self.other.close()
        self.assertTrue(await self.client.holders(self.name))

    async def test_canceled_client_block_releases_only_what_no_thread_can_use(self) -> None:
        async def work(client: lockd.AsyncClient) -> None:
            async with client.lock(self.name + "/block"):
                entered.set()
                await asyncio.sleep(TIMEOUT)

        async def main() -> None:
            async with lockd.AsyncClient(ttl=600, timeout=TIMEOUT) as client:
                await client.lock(self.name + "/bare")
                tasks.append(asyncio.create_task(work(client)))
                await entered.wait()
                async for _ in client.campaign(self.name + "/leader"):
                    asyncio.get_running_loop().call_soon(tasks[0].cancel)  # as asyncio.run does at Ctrl-C
                    await asyncio.to_thread(finish.wait, TIMEOUT)

        entered, finish, tasks = asyncio.Event(), threading.Event(), [asyncio.create_task(main())]
        self.addCleanup(finish.set)
        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", TIMEOUT), self.assertRaises(asyncio.CancelledError):
            await tasks[0]
        await self.assert_lost(tasks[1])
        self.assertEqual([lock.name for lock in self.other.list(self.name)], [self.name + "/bare"])

    async def test_close_releases_the_lock_of_a_block_that_is_ending(self) -> None:
        def close(**_: object) -> bool:
            """Close the client after the block has been unregistered, and before its release."""
            client.close()
            self.assertEqual(self.other.holders(name), [])  # the block's own release would hide this
            return False

        for kind in "block", "iteration":
            client, name = lockd.Client(ttl=600, timeout=TIMEOUT), f"{self.name}/{kind}"
            with self.subTest(kind), mock.patch.object(_nesting, "is_under_ended_hold", close):
                if kind == "block":
                    with self.assertRaises(KeyError), client.lock(name):
                        raise KeyError
                else:
                    next(client.campaign(name))
                self.assertEqual(self.other.holders(name), [])

    async def test_last_block_releases_the_lock(self) -> None:
        with self.other.lock(self.name) as lock:
            with lock:
                pass
            self.assertTrue(lock.held and self.other.holders(self.name))
        self.assertEqual(self.other.holders(self.name), [])

    async def test_blocks_that_end_at_once_release_the_lock(self) -> None:
        lock, equal = self.other.lock(self.name), Caller.__eq__

        def leave_first(caller: Caller, other: object) -> bool:
            """Let the other thread's block end during the nth comparison."""
            if threading.current_thread() is threading.main_thread() and next(comparisons) == n:
                thread.submit(lock.__exit__, None, None, None).result()
            return equal(caller, other)

        with ThreadPoolExecutor(1) as thread:
            for n in range(4):
                comparisons = itertools.count()
                thread.submit(lock.__enter__).result()
                with mock.patch.object(Caller, "__eq__", leave_first), lock:
                    pass
                if next(comparisons) <= n:
                    thread.submit(lock.__exit__, None, None, None).result()
                lock = self.other.lock(self.name, wait=0)

    async def test_close_after_a_block_keeps_the_lock_of_another_threads_block(self) -> None:
        lock = await asyncio.to_thread(self.other.lock(self.name).__enter__)
        with lock:
            pass
        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
            self.other.close()
        self.assertTrue(await self.client.holders(self.name))

    def assert_close_waits(self, thread: ThreadPoolExecutor, end_work: Callable[[], object]) -> None:
        """Close the blocking client, and fail if that returns before thread has called end_work."""
        closed = threading.Event()

        def work() -> None:
            self.assertFalse(closed.wait(0.5), "close did not wait")
            with contextlib.suppress(lockd.Lost):
                end_work()

        worker = thread.submit(work)
        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", TIMEOUT):
            self.other.close()
        closed.set()
        worker.result()

    async def test_close_in_a_block_waits_for_another_threads_loop(self) -> None:
        campaign = self.other.campaign(self.name)
        with ThreadPoolExecutor(1) as thread, self.assertRaises(lockd.Lost), thread.submit(next, campaign).result():
            self.assert_close_waits(thread, campaign.close)

    async def test_close_after_a_block_waits_for_another_threads_block(self) -> None:
        with ThreadPoolExecutor(1) as thread:
            lock = thread.submit(self.other.lock(self.name).__enter__).result()
            with lock:
                pass
            self.assert_close_waits(thread, lambda: lock.__exit__(None, None, None))
        self.assertEqual(await self.client.holders(self.name), [])

    async def test_exception_group_does_not_hide_a_cancellation_from_a_client_block(self) -> None:
        if sys.version_info < (3, 11):
            self.skipTest("TaskGroup requires Python 3.11")

        async def child(parent: asyncio.Task[None]) -> None:
            parent.cancel()
            try:
                await asyncio.to_thread(finish.wait, TIMEOUT)
            finally:
                raise KeyError

        async def main() -> None:
            async with self.client, asyncio.TaskGroup() as group:
                await self.client.lock(self.name)
                group.create_task(child(task))

        finish, task = threading.Event(), asyncio.create_task(main())
        self.addCleanup(finish.set)
        # Since Python 3.13, the group cancels the task again, which interrupts the wait for close.
        with self.assertRaises(asyncio.CancelledError if sys.version_info >= (3, 13) else Exception):
            await task
        await self.client.aclose()
        self.assertTrue(self.other.holders(self.name))

    async def test_callbacks_need_no_parameter(self) -> None:
        blocking, lock = self.other.lock(self.name + "/blocking"), await self.client.lock(self.name)
        events = [threading.Event() for _ in range(4)]
        for register, event in zip((blocking.on_lost, blocking.on_breaking, lock.on_lost, lock.on_breaking), events):
            register(event.set)
        decorated, state = threading.Event(), dict[str, bool]()
        blocking.on_lost(functools.cache(decorated.set))
        blocking.on_lost(functools.partial(state.update, stopped=True))  # has no signature
        for each in blocking, lock:
            break_hold(each.names[0], each.token, grace=0)
        await asyncio.to_thread(wait_until, lambda: all(e.is_set() for e in [*events, decorated]) and bool(state))

    async def test_iterators_let_the_loop_run_between_buffered_items(self) -> None:
        self.other.lock(*(f"{self.name}/{i}" for i in range(20)))
        async with self.client.watch(self.name, prefix=True, current=True) as events:
            for items in events, self.client.list(self.name):
                await items.__anext__()
                for _ in range(10):
                    ran = asyncio.Event()
                    asyncio.get_running_loop().call_soon(ran.set)
                    await items.__anext__()
                    self.assertTrue(ran.is_set())

    async def test_calls_that_fail_at_once_let_the_loop_run(self) -> None:
        lock, lease = await self.client.lock(self.name), await self.client.lease(self.name + "/lease", ttl=600)
        await self.client.aclose()
        calls: dict[str, Callable[[], Awaitable[object]]] = {
            "set_value": lambda: lock.set_value("v"),
            "nominate": lock.nominate,
            "hand_over": lock.hand_over,
            "renew": lambda: lease.renew(600),
            "get": lambda: self.client.get(self.name),
            "lock": lambda: self.client.lock(self.name, parent=lock),
        }
        for kind, call in calls.items():
            with self.subTest(kind):
                ran = asyncio.Event()
                asyncio.get_running_loop().call_soon(ran.set)
                with self.assertRaises(lockd.Error):
                    await call()
                self.assertTrue(ran.is_set())

    async def test_every_block_raises_the_loss(self) -> None:
        with self.assertRaises(lockd.Lost), self.other.lock(self.name) as lock, self.assertRaises(lockd.Lost), lock:
            break_hold(self.name, lock.token, grace=0)
            lock.wait_ended(TIMEOUT)

    async def test_block_does_not_start_while_the_last_one_ends(self) -> None:
        lock = self.other.lock(self.name)

        def enter() -> bool:
            patch.stop()
            with self.assertRaises(lockd.NotHeld), lock:
                pass
            return False

        patch = mock.patch.object(lock, "_skip_release", enter)
        with lock:
            patch.start()

    @contextlib.contextmanager
    def stalled(self, client: lockd.Client | lockd.AsyncClient) -> Iterator[None]:
        """Stall the client's thread, and fail if the body waits for it."""
        resume = threading.Event()
        resumed: list[bool] = []
        client._worker.call_soon(lambda: resumed.append(resume.wait(TIMEOUT / 2)))
        try:
            yield
        finally:
            resume.set()
            self.assertNotIn(False, resumed)

    async def test_inner_blocks_do_not_delay_a_loss(self) -> None:
        for outer in self.other.lock(self.name), next(campaign := self.other.campaign(self.name + "/campaign")):
            inner = lockd.Client(timeout=TIMEOUT)
            lease = inner.lease(self.name + "/inner", ttl=600)
            block = outer if outer.names == (self.name,) else contextlib.nullcontext()
            with self.assertRaises(lockd.Lost), block, self.stalled(inner), inner, lease:
                break_hold(outer.names[0], outer.token, grace=0)
                outer.wait_ended(TIMEOUT)
                outer.check()
            wait_until(lambda: not self.other.holders(self.name + "/inner"))
        campaign.close()

    async def test_inner_client_does_not_delay_the_end_of_a_released_lock(self) -> None:
        with self.assertRaises(lockd.NotHeld), self.other.lock(self.name) as outer:
            inner = lockd.Client(ttl=600, timeout=TIMEOUT)
            with self.stalled(inner), inner:
                outer.release()  # as a callback or another thread can
                outer.check()

    async def test_block_of_the_parent_process_encloses_nothing(self) -> None:
        with self.other.lock(self.name) as lock, mock.patch.object(lock._grant, "_pid", 0):
            self.assertFalse(lock.held)
            self.assertFalse(_nesting.is_under_ended_hold())

    async def test_inner_async_blocks_do_not_delay_a_cancellation(self) -> None:
        inner = lockd.AsyncClient(timeout=TIMEOUT)
        lease = await inner.lease(self.name + "/inner", ttl=600)
        with self.assertRaises(lockd.Lost), self.stalled(inner):
            async with self.client.lock(self.name) as outer, inner, lease:
                break_hold(self.name, outer.token, grace=0)
                await asyncio.sleep(TIMEOUT)
        wait_until(lambda: not self.other.holders(self.name + "/inner"))

    async def test_block_that_outlives_its_task_is_reported_and_survives_close(self) -> None:
        with self.assertRaises(lockd.Lost), mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
            async with contextlib.AsyncExitStack() as stack:
                with self.assertLogs("lockd") as logs:
                    (lock,) = await asyncio.gather(stack.enter_async_context(self.client.lock(self.name)))
                    self.assertTrue(lock._grant.is_running(), "close would take the block for a handle")
                    await self.client.aclose()
                    self.assertTrue(self.other.holders(self.name))
                    wait_until(lambda: any("cannot cancel" in line for line in logs.output))

    async def test_close_during_the_entry_prevents_the_work(self) -> None:
        async def block() -> None:
            with blocking.lock(self.name):
                self.fail("entered")

        async def async_block() -> None:
            async with client.lock(self.name):
                self.fail("entered")

        async def campaign() -> None:
            next(blocking.campaign(self.name))

        async def async_campaign() -> None:
            await client.campaign(self.name).__anext__()

        def close_and_identify() -> Caller:
            blocking.close()
            client._worker.close().result()
            return Caller()

        for enter in block, async_block, campaign, async_campaign:
            blocking, client = lockd.Client(timeout=TIMEOUT), lockd.AsyncClient(timeout=TIMEOUT)
            with (
                self.subTest(enter.__name__),
                mock.patch("lockd._base_lock.Caller", close_and_identify),
                self.assertRaises((lockd.Lost, lockd.Closed)),
            ):
                await enter()

    async def test_close_fails_requests_while_it_waits_for_a_broken_block(self) -> None:
        busy, finish = self.other.lock(self.name + "/busy"), asyncio.Event()
        lock = await self.client.lock(self.name)

        async def work() -> None:
            async with lock:
                try:
                    await asyncio.sleep(TIMEOUT)
                finally:
                    await finish.wait()

        task = asyncio.create_task(work())
        pending = self.client.lock(*busy.names), self.client.lease(*busy.names, ttl=600)
        requests = asyncio.gather(*pending, return_exceptions=True)
        while not ((info := await self.client.get(*busy.names)) and len(info.waiters) == len(pending)):
            pass
        break_hold(self.name, lock.token, grace=0)
        await lock.wait_ended()
        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", TIMEOUT):
            closing = asyncio.create_task(self.client.aclose())
            self.assertEqual([type(error) for error in await requests], [lockd.Closed] * 2)
            busy.release()
            wait_until(lambda: not self.other.get(*busy.names))
            self.assertTrue(self.other.holders(self.name) and not closing.done())
            finish.set()
            await closing
        await self.assert_lost(task)
        self.assertEqual(self.other.holders(self.name), [])
