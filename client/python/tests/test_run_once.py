"""Tests of the run_once decorator. integrations/schedulers tests it with real schedulers."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future
from typing import Any
from unittest import mock

import lockd
from lockd import current_lock, run_once, wire
from lockd._engine import Engine
from lockd._grant import Grant, outcome_error
from lockd._messages import bare_outcome
from lockd._request import Request
from tests.support import TIMEOUT, ClientTest, break_hold, wait_until

HOUR = 3600


def token() -> int:
    return current_lock().token


class RunOnceTest(ClientTest):
    def once(self, job: Callable[..., Any], at_least: float = HOUR) -> Callable[..., Any]:
        return run_once(self.name, at_least=at_least, timeout=TIMEOUT, client=self.client)(job)

    def test_second_call_is_skipped(self) -> None:
        job = self.once(token)
        self.assertGreater(job(), 0)
        self.assertEqual(self.other.holders(self.name), [])
        with self.assertLogs("lockd", "INFO") as logs:
            self.assertIsNone(job())
        self.assertIn("skipping", logs.output[0])
        self.assertRaises(RuntimeError, current_lock)

    def test_zero_minimum_only_prevents_overlap(self) -> None:
        inner = self.once(token, 0)
        self.assertEqual(self.once(lambda: [inner()], 0)(), [None])
        self.assertIsNotNone(inner())

    def test_failed_run_is_not_repeated(self) -> None:
        job = self.once(lambda: self.other.lock(self.name, wait=0))
        self.assertRaises(lockd.NotAcquired, job)  # the job's own error is not a skip
        self.assertRaisesRegex(lockd.Missed, "has failed in this period", job)

    def test_only_a_run_in_progress_is_skipped(self) -> None:
        with self.other.lock(self.name):
            self.assertRaisesRegex(lockd.Missed, "blocked by other work", self.once(token))
        self.assertEqual(self.once(lambda: [self.once(token)()])(), [None])

    def test_name_depends_on_arguments(self) -> None:
        class Service:
            prefix = self.name

            @run_once("{self.prefix}/{tenant}", at_least="1h", client=self.client)
            def sync(self, tenant: str = "a", *, full: bool = False) -> str:
                """Synchronize a tenant."""
                return current_lock().names[0]

            @run_once(lambda self, tenant: f"{self.prefix}/{tenant}", at_least="1h", client=self.client)
            async def async_sync(self, tenant: str) -> str:
                return current_lock().names[0]

        service = Service()
        self.assertEqual([service.sync(), service.sync("a")], [f"{self.name}/a", None])
        self.assertEqual(asyncio.run(service.async_sync(tenant="b")), f"{self.name}/b")
        self.assertIsNone(asyncio.run(service.async_sync("a")))
        self.assertEqual(inspect.getfullargspec(Service.sync).args, ["self", "tenant"])
        self.assertEqual((Service.sync.__name__, Service.sync.__doc__), ("sync", "Synchronize a tenant."))
        self.assertTrue(inspect.iscoroutinefunction(service.async_sync))

    def test_name_that_differs_between_processes_is_rejected(self) -> None:
        def job(value: object) -> None:
            self.fail("the job ran")

        cases: list[tuple[str | Callable[..., str], object]] = [
            ("{value}", {"tenants": [{"a", "b"}]}),
            ("sync/{value}", object()),
            ("sync/{value}", [job]),
            ("sync/{value[0]}", [{"a", "b"}]),
            (str, object()),
        ]
        for name, value in cases:
            with self.subTest(name=name, value=value), self.assertRaisesRegex(lockd.Invalid, "between processes"):
                run_once(name, at_least=0, client=self.client)(job)(value)

    def test_inner_decorator_can_supply_arguments(self) -> None:
        def job(session: str) -> str:
            return session

        @functools.wraps(job)
        def with_session() -> str:
            return job("session")

        self.assertEqual(self.once(with_session)(), "session")
        self.assertEqual(inspect.getfullargspec(self.once(with_session)).args, [])

    def test_result_with_unfinished_work_is_reported(self) -> None:
        async def start_task() -> object:
            return asyncio.create_task(asyncio.sleep(TIMEOUT))

        async def stream() -> object:
            return (number for number in range(3))

        jobs: dict[str, Callable[[], object]] = {
            "Task": lambda: asyncio.run(self.once(start_task, 0)()),
            "generator": lambda: asyncio.run(self.once(stream, 0)()),
            "Future": self.once(functools.partial(Future), 0),
            "nullcontext": self.once(functools.partial(contextlib.nullcontext, 1), 0),
        }
        for kind, job in jobs.items():
            with self.subTest(kind), self.assertLogs("lockd") as logs:
                job()
                wait_until(lambda: logs.output)
                self.assertIn(f"type {kind}: any work", logs.output[0])

    def test_loss_is_raised(self) -> None:
        def job() -> None:
            break_hold(self.name, token(), grace=0)
            wait_until(lambda: current_lock().lost)

        self.assertRaises(lockd.Broken, self.once(job))

    def test_loss_cancels_coroutine(self) -> None:
        async def job() -> None:
            break_hold(self.name, token(), grace=0)
            await asyncio.Event().wait()

        self.assertRaises(lockd.Broken, asyncio.run, self.once(job)())

    def test_default_client_works_after_fork(self) -> None:
        job = run_once(self.name, at_least=0)(token)
        self.assertIsNotNone(job())
        if (pid := os.fork()) == 0:
            with contextlib.suppress(BaseException):
                os._exit(0 if job() else 1)
            os._exit(2)
        self.assertEqual(os.waitpid(pid, 0)[1], 0)
        self.assertIsNotNone(job())

    def test_outage_is_an_error(self) -> None:
        async def coroutine() -> None:
            self.fail("the job ran")

        with socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            with lockd.Client(f"127.0.0.1:{reserved.getsockname()[1]}", timeout=HOUR) as client:
                decorate = run_once(self.name, at_least="100ms", client=client)
                self.assertRaisesRegex(lockd.Unavailable, "within 0.05 s", decorate(token))
                self.assertRaises(lockd.Unavailable, asyncio.run, decorate(coroutine)())

    def test_embargo_is_an_error(self) -> None:
        with mock.patch.object(
            Engine, "acquire", side_effect=outcome_error(self.name, bare_outcome(wire.EMBARGO, 0, 0))
        ):
            self.assertRaisesRegex(lockd.Unavailable, "restored", self.once(token))

    def test_late_grant_does_not_start_job(self) -> None:
        acquire, now, pause = Engine.acquire, wire.now, 0

        async def acquire_and_pause(engine: Engine, request: Request) -> Grant:
            nonlocal pause
            grant = await acquire(engine, request)
            pause = (TIMEOUT + 1) * wire.SECOND
            return grant

        with mock.patch.object(Engine, "acquire", acquire_and_pause):  # noqa: SIM117
            with mock.patch.object(wire, "now", lambda: now() + pause):
                self.assertRaisesRegex(lockd.Unavailable, "could not start", self.once(token))
        wait_until(lambda: not self.other.holders(self.name))

    def test_deferred_bodies_are_rejected(self) -> None:
        def generator() -> Iterator[None]:
            yield

        async def async_generator() -> AsyncIterator[None]:
            yield

        self.assertRaisesRegex(TypeError, "generator", self.once, generator)
        self.assertRaisesRegex(TypeError, "generator", self.once, async_generator)
        self.assertRaisesRegex(TypeError, "directly above def", self.once, staticmethod(token))
        self.assertRaisesRegex(TypeError, "coroutine", self.once(lambda: asyncio.sleep(0)))

    def test_wrong_arguments_do_not_use_up_run(self) -> None:
        self.assertRaises(TypeError, self.once(token), "unexpected")
        self.assertIsNotNone(self.once(token)())

    def test_invalid_options(self) -> None:
        cases: dict[str, dict[str, Any]] = {
            "at_least": {"at_least": "soon"},
            "shorter than at_least": {"timeout": HOUR},
            "positive": {"timeout": 0},
            "client": {"client": "n1:7400"},
            "not a parameter": {"name": "sync/{tenant}"},
            "empty": {"name": ""},
            "expected a str": {"name": 5},
        }
        for message, options in cases.items():
            with self.subTest(message), self.assertRaisesRegex(lockd.Invalid, message):
                run_once(**{"name": self.name, "at_least": HOUR, **options})(token)
