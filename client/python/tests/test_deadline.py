"""Tests for the caller's deadline, and for the kinds of errors."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import pickle
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import _threads, wire
from lockd._connection import Connection
from lockd._grant import outcome_error
from lockd._job import Job
from lockd._lock_jobs import ReleaseJob
from lockd._messages import bare_outcome
from lockd._tasks import current_task
from lockd.errors import error_for_code
from tests.support import TIMEOUT, ClientTest, is_queued, simulate_suspend, wait_until
from tests.test_background import stuck_release

SOON = 100  # seconds; simulate_suspend passes this deadline within the clients' TTL


def soon() -> float:
    return time.monotonic() + SOON


class KindTest(unittest.TestCase):
    def test_codes(self) -> None:
        kinds = {
            "busy": [5, 6, 22, 27],
            "lost": [8, 9, 23],
            "unavailable": [16, 17, 18, 19, 20, 107, 108, 114, 999],
            "invalid": [10, 11, 15, 101, 103, 105, 106],
        }
        for kind, codes in kinds.items():
            for code in codes:
                error = outcome_error("a", bare_outcome(code, 0, 0)._replace(holder="other"))
                self.assertEqual(pickle.loads(pickle.dumps(error)).kind, kind, code)
                self.assertEqual(error_for_code(code).kind, kind, code)
                self.assertTrue(kind == "busy" or not isinstance(error, lockd.NotAcquired), code)


class BlockingTest(ClientTest):
    def test_value_must_come_from_the_monotonic_clock(self) -> None:
        values: list[tuple[Any, str]] = [(time.time() + 2, "time.time"), (2, "use timeout"), ("2s", "monotonic")]
        for value, advice in values:
            with mock.patch("time.monotonic", return_value=3600):
                self.assertRaisesRegex(lockd.Invalid, advice, self.client.lock, self.name, deadline=value)

    def test_request_after_the_deadline_is_not_sent(self) -> None:
        self.assertRaises(lockd.Unavailable, self.client.lock, self.name, deadline=time.monotonic() - 1)
        self.assertIsNone(self.client._worker.engine.current_session)

    def test_deadline_is_not_a_loss(self) -> None:
        with mock.patch("lockd._lock_jobs.MIN_WAIT", TIMEOUT), mock.patch("lockd._job.MIN_WAIT", TIMEOUT):
            lock = self.client.lock(self.name, deadline=soon(), delay=60)
            with simulate_suspend(SOON), lock:
                self.assertEqual((lock.time_left, lock.held), (0, True))
                self.assertRaises(TimeoutError, lock.check)
                self.assertRaises(TimeoutError, lock.wait_ended, 1)
                lock.set_value("late")
        self.assertEqual(self.other.lock(self.name, wait=0).previous_result.outcome, "succeeded")

    def test_nested_requests_inherit_the_earliest_deadline(self) -> None:
        with self.client.lock(self.name, deadline=soon()) as outer:
            with self.client.lease(self.name + "/lease", ttl=600, deadline=soon() + 50) as lease:
                leased = lease._grant.due
            leader = self.client.lead(self.name + "/leader", lambda lock: lock._grant.due)
            job = lockd.run_once(self.name + "/job", at_least=0, client=self.client)
            due = job(lambda: lockd.current_lock()._grant.due)()
        self.assertEqual([leased, leader, due], [outer._grant.due] * 3)
        self.assertIsNone(self.client.lock(self.name).time_left)

    def test_inherited_deadline_limits_only_the_wait_for_a_handle(self) -> None:
        with self.client.lock(self.name, deadline=soon()):
            self.assertIsNone(self.client.lock(self.name + "/handle").time_left)
            self.assertIsNone(self.client.lease(self.name + "/lease", ttl=600).time_left)

    def test_inherited_deadline_ends_with_a_block_that_ends_in_time(self) -> None:
        for duration, time_left in (0, None), (SOON, 0):
            outer = self.client.lock(f"{self.name}/{duration}", deadline=soon()).__enter__()
            with self.client.lock(self.name, parent=outer) as inner:
                self.assertTrue(inner.time_left)
                with simulate_suspend(duration):
                    outer.__exit__(None, None, None)
                    self.assertEqual(inner.time_left, time_left)

    def test_wait_outlives_an_inherited_deadline(self) -> None:
        blocker, engine = self.other.lock(self.name), self.client._worker.engine
        with ThreadPoolExecutor() as pool:
            with self.client.lock(self.name + "/outer", deadline=soon()):
                context = contextvars.copy_context()
                waiter = pool.submit(lambda: context.run(self.client.lock, self.name))
                wait_until(lambda: is_queued(self.client))
            job: Any = next(iter(engine.acquisitions))
            self.client._worker.call_soon(job._give_up)
            self.client.get(self.name)
            blocker.release()
        self.assertTrue(waiter.result().held)

    def test_timeout_limits_neither_the_work_nor_the_release(self) -> None:
        lock = self.client.lock(self.name, timeout=SOON)
        with simulate_suspend(SOON), mock.patch.object(Job, "result", autospec=True, side_effect=Job.result) as result:
            with lock:
                lock.check()
            self.assertEqual([call.args[0]._patience for call in result.call_args_list], [None])

    def test_deadline_applies_to_a_block_that_a_helper_has_entered(self) -> None:
        def enter(stack: contextlib.ExitStack) -> None:
            stack.enter_context(self.client.lock(self.name, deadline=soon()))

        with contextlib.ExitStack() as stack:
            enter(stack)
            with self.client.lock(self.name + "/inner") as inner:
                self.assertTrue(inner.time_left)

    def test_release_continues_after_the_deadline(self) -> None:
        lock = self.client.lock(self.name, slots=1, deadline=soon())
        with simulate_suspend(SOON):
            with stuck_release(lock.token):
                lock.release()
                self.assertTrue(self.other.check_token(self.name, lock.token))
            self.assertTrue(self.client.lock(self.name, slots=1, wait=0).held)  # follows the release

    def test_nested_releases_share_the_minimum_wait(self) -> None:
        outer = self.client.lease(self.name, ttl=600, deadline=soon())
        with mock.patch.object(_threads, "wait", wraps=_threads.wait) as wait, outer:
            inner = self.client.lock(self.name + "/inner")
            with simulate_suspend(SOON + 1), mock.patch.object(Connection, "send"):
                wait.reset_mock()
                inner.release()
                outer.release()
                self.assertEqual([call.args[1] for call in wait.call_args_list], [0.1, 0])
            self.client._worker.call_soon(self.client._worker.engine.transport.start_failover)
        wait_until(lambda: not list(self.other.list(self.name)))

    def test_slow_release_shortens_the_wait_for_the_next(self) -> None:
        lock = self.client.lock(self.name, deadline=soon())
        with mock.patch.object(wire, "now", return_value=lock._grant.due + wire.SECOND // 25):
            job = ReleaseJob(self.client._worker, lock._grant, 0)
        self.assertAlmostEqual(job._patience or 0, 0.06)

    def test_read_in_a_block_ends_at_the_deadline(self) -> None:
        lock = self.client.lock(self.name, deadline=soon())
        with simulate_suspend(SOON), lock, mock.patch.object(Connection, "send"):
            self.assertRaisesRegex(lockd.Unavailable, "within 0.1 s", self.client.get, self.name)

    def test_release_after_close_ends_at_the_deadline(self) -> None:
        lock = self.client.lock(self.name, deadline=soon())
        self.client.close()
        with simulate_suspend(SOON), stuck_release(lock.token):
            self.assertRaises(lockd.Lost, lock.release)
            self.assertTrue(self.other.check_token(self.name, lock.token))
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)


class AsyncTest(ClientTest, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.locks = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.addAsyncCleanup(self.locks.aclose)

    async def test_deadline_cancels_the_block_and_a_later_loss_does_too(self) -> None:
        lock = await self.locks.lock(self.name, deadline=soon())
        with simulate_suspend(SOON), self.assertRaises(lockd.Broken):
            async with lock:
                with self.assertRaises(asyncio.CancelledError):
                    await asyncio.Event().wait()
                contextvars.Context().run(self.other.break_lock, self.name, lock.token)  # without the deadline
                await asyncio.Event().wait()

    async def test_nested_wait_that_the_deadline_cancels_is_busy(self) -> None:
        self.other.lock(self.name + "/inner")
        suspend = simulate_suspend(SOON)

        async def pass_deadline() -> None:
            await asyncio.to_thread(wait_until, lambda: is_queued(self.locks))
            suspend.__enter__()
            self.addCleanup(suspend.__exit__, None, None, None)
            assert lock._body
            lock._body._expire()

        limit = mock.patch("lockd._session_state._MAX_RESPONSIVE_DELAY", 2 * SOON * wire.SECOND)
        with limit, self.assertRaises(lockd.NotAcquired) as caught:
            async with self.locks.lock(self.name, deadline=soon()) as lock:
                await asyncio.gather(pass_deadline(), self.locks.lock(self.name + "/inner"))
        self.assertIsInstance(caught.exception, TimeoutError)
        self.assertEqual(getattr(current_task(), "cancelling", int)(), 0)

    async def test_deadline_during_a_nested_release_cancels_only_further_work(self) -> None:
        async def run(name: str, continues: bool) -> str:
            with contextlib.ExitStack() as stack:
                async with self.locks.lock(name, deadline=soon()) as outer:
                    async with self.locks.lock(name + "/inner") as inner:
                        stack.enter_context(stuck_release(inner.token))
                        stack.enter_context(simulate_suspend(SOON))
                        assert outer._body
                        asyncio.get_running_loop().call_soon(outer._body._expire)
                    if continues:
                        await asyncio.Event().wait()
            return "done"

        self.assertEqual(await run(self.name, False), "done")
        with self.assertRaisesRegex(TimeoutError, "deadline has passed"):
            await run(self.name + "/2", True)

    async def test_wait_for_the_end_stops_at_the_deadline(self) -> None:
        lock = await self.locks.lock(self.name, deadline=soon())
        with simulate_suspend(SOON), self.assertRaises(TimeoutError):
            await lock.wait_ended()

    async def test_child_task_is_canceled_once_at_an_inherited_deadline(self) -> None:
        entered, cleanups = asyncio.Event(), list[object]()

        async def child() -> None:
            async with self.locks.lock(self.name + "/child") as lock:
                assert lock._body
                cleanups.append(lock.time_left is not None)
                try:
                    entered.set()
                    await asyncio.Event().wait()
                finally:
                    lock._body._expire()
                    await asyncio.sleep(0)
                    cleanups.append("finished")

        with contextlib.ExitStack() as stack, self.assertRaises(TimeoutError):
            async with self.locks.lock(self.name, deadline=soon()) as outer:
                task = asyncio.create_task(child())
                await entered.wait()
                stack.enter_context(simulate_suspend(SOON))
                assert outer._body
                asyncio.get_running_loop().call_soon(outer._body._expire)
                await task
        self.assertEqual(cleanups, [True, "finished"])

    async def test_canceled_task_does_not_wait_for_the_release(self) -> None:
        async def work(lock: lockd.AsyncLock, in_block: bool) -> None:
            async with lock:
                current_task().cancel()
                if in_block:
                    await asyncio.Event().wait()

        for in_block in True, False:
            lock = await self.locks.lock(self.name, slots=1, wait=0)  # follows the previous release
            with stuck_release(lock.token), mock.patch.object(lockd.AsyncLock, "_log_if_unconfirmed") as unconfirmed:
                await asyncio.wait([task := asyncio.create_task(work(lock, in_block))])
                self.assertTrue(task.cancelled() and self.other.check_token(self.name, lock.token))
            unconfirmed.assert_not_called()
        self.assertIsNone(await self.locks.get(self.name))

    async def test_deadline_ends_a_campaign(self) -> None:
        async def work(lock: lockd.AsyncLock) -> None:
            assert lock._body
            with simulate_suspend(SOON):
                lock._body._expire()
                await asyncio.Event().wait()

        with self.assertRaisesRegex(TimeoutError, "deadline has passed"):
            await self.locks.lead(self.name, work, deadline=soon())
        self.assertIsNone(await self.locks.leader(self.name))
