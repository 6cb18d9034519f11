"""Tests for the time limit of a call, and for the warnings about locks that stay blocked."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import wire
from lockd._connection import Connection
from lockd._engine import Engine
from lockd._job import Job
from tests.support import TIMEOUT, ClientTest, count_waiters, is_queued, wait_until


class TimeoutTest(ClientTest):
    def test_error_depends_on_the_clusters_responses(self) -> None:
        self.other.lock(self.name)
        worker = self.client._worker
        for limit, error in (TIMEOUT * wire.SECOND, lockd.NotAcquired), (0, lockd.Unavailable):
            for priority in 0, 1:  # without and with a task
                with ThreadPoolExecutor() as pool, mock.patch("lockd._session_state._MAX_RESPONSIVE_DELAY", limit):
                    waiter = pool.submit(self.client.lock, self.name, timeout=600, priority=priority)
                    wait_until(lambda: is_queued(self.client))
                    job: Any = next(iter(worker.engine.acquisitions))
                    worker.call_soon(job._give_up)
                    self.assertIsInstance(waiter.exception(TIMEOUT), error)
                wait_until(lambda: not count_waiters(self.name))

    def test_error_needs_no_garbage_collection(self) -> None:
        """Cycles would keep the caller's stack, and collecting them pauses a service."""
        self.other.lock(self.name)

        def handle_request(**options: Any) -> weakref.ref[Any]:
            local = threading.Event()
            with contextlib.suppress(lockd.Error):
                self.client.lock(self.name, **options)
            return weakref.ref(local)

        gc.disable()
        self.addCleanup(gc.enable)
        for options in {"wait": 0}, {"timeout": "20ms"}, {"timeout": "20ms", "priority": 1}:
            self.assertIsNone(handle_request(**options)(), options)

    def test_unresponsive_node(self) -> None:
        with mock.patch.object(Connection, "send"):
            self.assertRaisesRegex(lockd.Unavailable, "within 0.05 s", self.client.lock, self.name, timeout="50ms")

    def test_zero_is_rejected(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "wait=0", self.client.lock, self.name, timeout=0)


class WarningTest(ClientTest):
    def warns(self, *, same_thread: bool, **options: Any) -> bool:
        """Queue a request behind a hold of the same client, and return whether that is reported."""

        async def check(engine: Engine) -> None:
            assert engine.current_session
            engine.current_session.warnings.check_waits(engine.current_session.grants)

        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(self.client.lock, self.name, **options).result() if same_thread else None
            first = first or self.client.lock(self.name, **options)
            session = self.client._worker.engine.current_session
            assert session
            with mock.patch.object(session.warnings, "_possible_self_wait") as warning:
                second = pool.submit(self.client.lock, self.name, **options)
                wait_until(lambda: is_queued(self.client))
                session.warnings._next_check = 0
                Job(self.client._worker, check).result()
            first.release()
            second.result().release()
        return bool(warning.log.called)

    def test_only_a_wait_for_the_callers_own_hold_is_reported(self) -> None:
        self.assertTrue(self.warns(same_thread=True))
        self.assertFalse(self.warns(same_thread=False))
        self.assertTrue(self.warns(same_thread=True, slots=3, count=2))
        self.other.lock(self.name, slots=2)
        self.assertFalse(self.warns(same_thread=True, slots=2))

    @mock.patch("lockd._warnings._UNRECEIVED_DELAY", 0)
    def test_dropped_result_is_reported(self) -> None:
        client = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.addCleanup(lambda: asyncio.run(client.aclose()))

        async def drop() -> None:
            await client.lock(self.name + "/awaited")
            await asyncio.wait([asyncio.create_task(client.lock(self.name + "/task"))])

        with self.assertLogs("lockd", "WARNING") as logs:
            asyncio.run(drop())
            self.client.lock(self.name + "/called")
            with ThreadPoolExecutor() as pool:
                pool.submit(self.client.lock, self.name + "/future")
            gc.collect()
            wait_until(lambda: len(logs.output) >= 2)
        self.assertRegex(" ".join(sorted(logs.output)), "/future' was granted.*/task' was granted")
