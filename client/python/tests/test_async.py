import asyncio
import sys
import unittest

import lockd
from tests.support import TIMEOUT, break_hold, simulate_suspend, wait_until


class AsyncTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.name = self.id()
        self.client = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.addAsyncCleanup(self.client.aclose)

    async def test_loss_cancels_the_body(self) -> None:
        finished = False
        with self.assertRaises(lockd.Broken):
            async with self.client.lock(self.name) as lock:
                break_hold(self.name, lock.token, grace=0)
                finished = await asyncio.sleep(TIMEOUT, True)
        self.assertFalse(finished)
        self.assertEqual(await self.client.holders(self.name), [])

    async def test_wait_ended_works_in_several_loops(self) -> None:
        lock = await self.client.lock(self.name)
        here = asyncio.ensure_future(lock.wait_ended())
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(lock.wait_ended(), 0.01)
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.to_thread(lambda: asyncio.run(asyncio.wait_for(lock.wait_ended(), 0.01)))
        await lock.release()
        await here

    async def test_blocked_loop_detects_loss(self) -> None:
        with self.assertRaises(lockd.Lost):
            async with self.client.lock(self.name) as lock:
                with simulate_suspend(600):
                    held = lock.held
        self.assertFalse(held)
        await asyncio.sleep(0)  # a late cancellation would be raised here

    async def test_keepalives_continue_while_loop_is_blocked(self) -> None:
        async with lockd.AsyncClient(ttl=8) as client, client.lock(self.name) as lock:
            remaining = [lock.valid_for]

            def renewed() -> bool:
                remaining.append(lock.valid_for)
                return remaining[-1] > remaining[-2]

            wait_until(renewed)
            self.assertTrue(lock.held)

    @unittest.skipIf(sys.version_info < (3, 11), "requires Task.cancelling()")
    async def test_loss_does_not_swallow_other_cancellation(self) -> None:
        async def work() -> None:
            async with self.client.lock(self.name) as lock:
                try:
                    break_hold(self.name, lock.token, grace=0)
                    await asyncio.sleep(TIMEOUT)
                finally:
                    task.cancel()
                    await asyncio.sleep(0)

        task = asyncio.create_task(work())
        await asyncio.wait([task])
        self.assertTrue(task.cancelled())

    async def test_grant_racing_with_cancellation_is_released(self) -> None:
        with lockd.Client(timeout=TIMEOUT) as other:
            for pending in (self.client.lock(self.name), self.client.lease(self.name, ttl=600)):
                task = asyncio.create_task(pending)
                await asyncio.sleep(0)
                wait_until(lambda: other.holders(self.name))
                self.assertTrue(task.cancel())
                await asyncio.wait([task])
                wait_until(lambda: not other.holders(self.name))

    async def test_cancelled_release_completes(self) -> None:
        lock = await self.client.lock(self.name)
        task = asyncio.create_task(lock.release())
        await asyncio.sleep(0)
        task.cancel()
        await lock.wait_ended()
        self.assertGreater((await self.client.lock(self.name, wait=TIMEOUT)).token, lock.token)

    async def test_cancellations_exceed_request_window(self) -> None:
        await self.client.lock(self.name)
        names = [f"{self.name}/{number}" for number in range(1500)]
        tasks = [asyncio.create_task(self.client.lock(name)) for name in names]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        locks = await asyncio.gather(
            *(self.client.lock(*names[i : i + 50], wait=TIMEOUT) for i in range(0, len(names), 50))
        )
        self.assertTrue(all(lock.held for lock in locks))

    async def test_cancelled_read_does_not_lose_events(self) -> None:
        async with self.client.watch(self.name) as events:
            read = asyncio.create_task(events.__anext__())
            await asyncio.sleep(0)
            with lockd.Client() as other:
                other.lock(self.name)
            read.cancel()
            self.assertEqual([(await events.__anext__()).kind for _ in range(2)], ["granted", "ended"])
