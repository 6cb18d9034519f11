"""Tests that a wait ends with the loss of its parent, but not with its release."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd._engine import Engine
from lockd._grant import Grant
from lockd._request import Request
from tests.support import TIMEOUT, ClientTest, count_waiters, wait_until


class ParentTest(ClientTest):
    def setUp(self) -> None:
        super().setUp()
        self.outer, self.blocker = self.name + "/outer", self.other.lock(self.name)

    def error_after(self, end: Callable[[], object], acquire: Callable[[], object]) -> BaseException | None:
        """Call end while acquire waits, and return the error of acquire."""
        waiter = ThreadPoolExecutor().submit(acquire)
        wait_until(lambda: count_waiters(self.name))
        end()
        error = waiter.exception(TIMEOUT)
        wait_until(lambda: not count_waiters(self.name))
        return error

    def test_parent_is_a_broken_reentry(self) -> None:
        parent = self.client.lock(self.outer, parent=self.client.lock(self.outer), reentrant=True)
        error = self.error_after(
            lambda: self.other.break_lock(self.outer, parent.token),
            lambda: self.client.lease(self.name, ttl=600, parent=parent),
        )
        self.assertIsInstance(error, lockd.Broken)

    def test_parent_of_another_client_is_released(self) -> None:
        parent = self.other.lock(self.outer)

        async def acquire() -> None:
            async with lockd.AsyncClient() as client:
                await client.lock(self.name, parent=parent)

        def release() -> None:
            parent.release()
            self.blocker.release()

        self.assertIsNone(self.error_after(release, lambda: asyncio.run(acquire())))

    def test_parent_is_an_expiring_lease(self) -> None:
        parent = self.client.lease(self.outer, ttl=5)
        error = self.error_after(
            lambda: setattr(parent._grant.deadline, "until", 0), lambda: self.client.lock(self.name, parent=parent)
        )
        self.assertRegex(str(error), "lease expired")

    def test_parent_is_a_yielding_leader(self) -> None:
        campaign = self.client.campaign(self.outer, yield_after=0)
        parent = next(campaign)
        error = self.error_after(
            lambda: ThreadPoolExecutor().submit(self.other.lock, self.outer, priority=1),
            lambda: self.client.lock(self.name, parent=parent),
        )
        self.assertIsInstance(error, lockd.Yielded)

    def test_grant_that_arrives_with_the_loss_is_released(self) -> None:
        parent, acquire = self.client.lock(self.outer), Engine._acquire
        self.blocker.release()

        async def acquire_and_lose(engine: Engine, request: Request) -> Grant:
            grant = await acquire(engine, request)
            parent._grant.end(lockd.Lost("lost"))
            return grant

        with mock.patch.object(Engine, "_acquire", acquire_and_lose):
            self.assertRaises(lockd.Lost, self.client.lock, self.name, parent=parent)
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)
