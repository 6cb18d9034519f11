"""Tests of the option every, in locks and in run_once."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import pickle
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import _clock, current_lock, wire
from lockd._connection import Connection
from lockd._options import build_request
from lockd._session_state import SessionState
from lockd._transport import Call, Transport
from tests.support import DISTANT_MONTH, TIMEOUT, ClientTest, break_hold, is_queued, wait_until, without_loans

YEARLY = f"0 0 1 {DISTANT_MONTH} * UTC"
RUN_FAILED, RUN_BLOCKED, RUN_UNFINISHED, PERIOD_OVER, CLOCK_AHEAD = range(28, 33)


def ran() -> str:
    return "ran"


class EveryTest(ClientTest):
    def once(self, job: Callable[[], Any] = ran, **options: Any) -> Callable[[], Any]:
        defaults: dict[str, Any] = {"every": YEARLY, "client": self.client}
        return lockd.run_once(self.name, **{**defaults, **options})(job)

    def start_elsewhere(self) -> lockd.Lock:
        return self.other.lock(self.name, every=YEARLY, wait=0)

    def in_thread(self, call: Callable[[], Any]) -> Future[Any]:
        pool = ThreadPoolExecutor()
        self.addCleanup(pool.shutdown, wait=False)
        return pool.submit(call)

    def stand_by(self, call: Callable[[], Any]) -> Future[Any]:
        result = self.in_thread(call)
        wait_until(lambda: result.done() or is_queued(self.client))
        return result

    def end_session(self) -> None:
        worker = self.client._worker
        session = worker.engine.current_session
        assert session
        worker.call_soon(lambda: session.end("lost"))
        wait_until(session.ended.done)

    def assert_missed(self, code: int, call: Callable[[], object]) -> lockd.Missed:
        with self.assertRaises(lockd.Missed) as caught:
            call()
        self.assertEqual(caught.exception.code, code, caught.exception)
        return caught.exception

    def assert_succeeded(self) -> None:
        self.assertRaises(lockd.Skipped, self.start_elsewhere)

    def assert_repeatable(self, previous: str) -> None:
        wait_until(lambda: not self.other.holders(self.name))
        self.assertEqual(self.start_elsewhere().previous_result.outcome, previous)


class PeriodTest(EveryTest):
    def test_period_succeeds_once_and_leaves_no_hold(self) -> None:
        async def coroutine() -> None:
            self.fail("the job ran twice")

        self.assertEqual([self.once()(), self.once()(), asyncio.run(self.once(coroutine)())], ["ran", None, None])
        self.assertEqual(self.other.holders(self.name), [])

    def test_block_and_lease_are_runs(self) -> None:
        with self.assertRaises(ZeroDivisionError), self.client.lock(self.name, every=YEARLY):
            raise ZeroDivisionError
        with self.client.lease(self.name, ttl=600, every=YEARLY, wait=0) as lease:
            self.assertEqual(lease.previous_result.outcome, "failed")
        self.assert_succeeded()

    def test_attempts_are_limited(self) -> None:
        for _ in range(2):
            self.assertRaises(ZeroDivisionError, self.once(lambda: 1 / 0, attempts=2, wait=0))
        self.assert_missed(RUN_FAILED, self.once(attempts=2))

    def test_error_names_the_holder(self) -> None:
        with lockd.Client(identity="backup", ttl=600, timeout=TIMEOUT) as client, client.lock(self.name):
            error = pickle.loads(pickle.dumps(self.assert_missed(RUN_BLOCKED, self.once(wait=0))))
        self.assertEqual((type(error), error.kind, error.holder), (lockd.Missed, "busy", "backup"))
        self.assertRegex(str(error), 'blocked by other work.*held by "backup"')

    def test_unfinished_run_is_not_a_skip(self) -> None:
        with self.start_elsewhere():
            for wait in 0, "20ms":
                self.assert_missed(RUN_UNFINISHED, self.once(wait=wait))

    def test_nested_call_is_not_a_skip(self) -> None:
        async def inner() -> None:
            self.fail("the job ran")

        async def outer() -> None:
            await self.once(inner)()

        self.assertRaises(lockd.Deadlock, self.once(self.once()))
        self.assertRaises(lockd.Deadlock, asyncio.run, self.once(outer, wait=0)())

    def test_hosts_clock_selects_the_period(self) -> None:
        for days, code in (-400, PERIOD_OVER), (400, CLOCK_AHEAD):
            wrong = _clock.unix_milliseconds() + days * 86_400_000
            with mock.patch.object(_clock, "unix_milliseconds", return_value=wrong):
                self.assert_missed(code, self.once())

    def test_call_continues_in_the_current_period(self) -> None:
        async def coroutine() -> str:
            return "ran"

        now = _clock.unix_milliseconds()
        async_job = lockd.run_once(f"{self.name}/async", every=YEARLY, client=self.client)(coroutine)
        for call in self.once(), lambda: asyncio.run(async_job()):
            clock = mock.patch.object(_clock, "unix_milliseconds", side_effect=[now - 400 * 86_400_000, now])
            with clock, self.assertLogs("lockd", "WARNING") as logs:
                self.assertEqual(call(), "ran")
            self.assertIn("missed a period", logs.output[0])

    def test_start_time_is_sent_only_with_runs(self) -> None:
        cases: list[tuple[lockd.LockOptions, int]] = [
            ({"every": "5m"}, 1),
            ({"at_least": 60, "retry_failed": True, "expect_every": 60}, 1),
            ({"at_least": 60, "expect_every": 60}, 1),
            ({"at_least": 60, "wait": 0}, 0),
            ({"expect_every": 60}, 0),
        ]
        for options, count in cases:
            tags = [tag for tag, *_ in build_request((self.name,), options).options]
            self.assertEqual(tags.count(wire.OPTION_STARTED_AT), count, options)

    def test_durations_are_schedules(self) -> None:
        for every in "5m", 300, datetime.timedelta(minutes=5):
            options = build_request((self.name,), {"every": every}).options
            self.assertIn(wire.required_option(wire.OPTION_EVERY, data=b"5m"), options)

    def test_node_rejects_an_invalid_schedule(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "time zone is missing", self.once(every="0 3 * * *"))
        self.assertRaisesRegex(lockd.Invalid, "at most 1h", self.once(every=datetime.timedelta(days=1)))

    def test_misuse_is_rejected(self) -> None:
        cases: dict[str, dict[str, Any]] = {
            "every and at_least": {"at_least": 60},
            "every and retry_failed": {"retry_failed": True},
            "every and expect_every": {"expect_every": 60},
            "invalid attempts 0": {"attempts": 0},
            "must not be empty": {"every": " "},
            "expected text": {"every": ["5m"]},
            "longer than 512": {"every": "1," * 300},
        }
        for message, options in cases.items():
            self.assertRaisesRegex(lockd.Invalid, message, self.once, **options)
        cases |= {f"every and {name}": {name: value} for name, value in (("shared", True), ("slots", 2))}
        cases |= {"every and reentrant": {"reentrant": True}, "requires every": {"every": None, "attempts": 1}}
        for message, options in cases.items():
            self.assertRaisesRegex(lockd.Invalid, message, self.client.lock, self.name, **{"every": "5m", **options})
        self.assertRaisesRegex(lockd.Invalid, "one lock", self.client.lock, "a", "b", every="5m")
        self.assertRaisesRegex(TypeError, "requires a schedule", lockd.run_once, self.name)


class StandbyTest(EveryTest):
    def test_success_skips_the_standby(self) -> None:
        with self.start_elsewhere():
            standby = self.stand_by(self.once())
        self.assertIsNone(standby.result(TIMEOUT))

    def test_standby_repeats_a_failed_run(self) -> None:
        second = _clock.unix_milliseconds() // 1000 % 30
        every = f"{second},{second + 30} * * * * *"  # a period that has just begun
        holder = self.other.lock(self.name, every=every)
        standby = self.stand_by(self.once(lambda: current_lock().previous_result.outcome, every=every))
        holder.release(outcome="failed")
        self.assertEqual(standby.result(TIMEOUT), "failed")

    def test_standby_keeps_its_start_time_in_a_new_session(self) -> None:
        holder, job = self.other.lock(self.name), self.once()
        with mock.patch.object(_clock, "unix_milliseconds", side_effect=[_clock.unix_milliseconds()]):
            standby = self.stand_by(job)
            self.end_session()
            holder.release()
            self.assertEqual(standby.result(TIMEOUT), "ran")

    def test_queued_standby_outlasts_its_timeout(self) -> None:
        holder = self.other.lock(self.name)
        with mock.patch("lockd._standby.StandbyJob._require_queued", autospec=True) as on_timeout:
            standby = self.stand_by(self.once(timeout="1ms"))
            wait_until(lambda: on_timeout.called)
        (job,) = on_timeout.call_args.args
        self.client._worker.call_soon(job._require_queued)  # now that the request is queued
        self.client.holders(self.name)
        self.assertFalse(standby.done())
        self.client.shutdown(TIMEOUT)
        self.assertRaises(lockd.Closed, standby.result, TIMEOUT)
        holder.release()

    def test_unreachable_cluster_is_an_error(self) -> None:
        with socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            with lockd.Client(f"127.0.0.1:{reserved.getsockname()[1]}", timeout=600) as client:
                for wait in None, 0, "1h":
                    job = self.once(client=client, wait=wait, timeout="50ms")
                    self.assertRaisesRegex(lockd.Unavailable, "within 0.05 s", job)


class StoppedJobTest(EveryTest):
    def test_return_after_a_loss_is_not_a_success(self) -> None:
        def job() -> None:
            current_lock().set_result("succeeded")
            self.end_session()

        self.assertRaises(lockd.Lost, self.once(job))
        self.assert_repeatable("interrupted")

    def test_release_after_a_loss_is_not_a_success(self) -> None:
        lock = self.client.lock(self.name, every=YEARLY)
        self.end_session()
        self.assertRaises(lockd.Lost, lock.release, outcome="succeeded")
        self.assert_repeatable("interrupted")

    def test_return_after_the_time_limit_is_not_a_success(self) -> None:
        self.assertRaises(lockd.TimeLimit, self.once(lambda: wait_until(lambda: current_lock().lost), at_most="50ms"))
        self.assert_repeatable("interrupted")

    def test_return_after_close_is_not_a_success(self) -> None:
        self.assertRaises(lockd.Lost, self.once(self.client.close))
        self.assert_repeatable("interrupted")

    def test_return_after_a_cancellation_is_not_a_success(self) -> None:
        async def main() -> None:
            async def job() -> None:
                call.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()

            call = asyncio.create_task(self.once(job)())
            await call

        self.assertRaises(asyncio.CancelledError, asyncio.run, main())
        self.assert_repeatable("interrupted")

    def test_loss_cancels_a_coroutine(self) -> None:
        async def job() -> None:
            break_hold(self.name, current_lock().token, grace=0)
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

        self.assertRaises(lockd.Broken, asyncio.run, self.once(job)())
        self.assert_repeatable("interrupted")

    def test_jobs_own_cancellation_is_not_an_interruption(self) -> None:
        async def job() -> str:
            task = asyncio.current_task()
            assert task
            task.cancel()  # as a timeout or a TaskGroup does
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            return "ran"

        self.assertEqual(asyncio.run(self.once(job)()), "ran")
        self.assert_succeeded()

    def test_exit_of_a_coroutine_reports_its_code(self) -> None:
        async def job() -> None:
            sys.exit(3)

        self.assertRaises(SystemExit, asyncio.run, self.once(job)())
        self.assertEqual(self.start_elsewhere().previous_result, lockd.Result("failed", 3))

    def test_return_after_another_outcome_is_an_error(self) -> None:
        async def job() -> None:
            current_lock().set_result("failed")

        self.assert_missed(RUN_FAILED, self.once(lambda: current_lock().release()))
        self.assert_missed(RUN_FAILED, lambda: asyncio.run(self.once(job, wait=0)()))
        self.assert_repeatable("failed")


class CompletionTest(EveryTest):
    @contextlib.contextmanager
    def drop(self, *kinds: int, lose_session: bool) -> Iterator[None]:
        """Keep the requests of these kinds from reaching the node. The session ends afterward."""
        send = Transport._send

        def intercept(transport: Transport, call: Call, conn: Connection) -> None:
            if call.kind not in kinds:
                send(transport, call, conn)
            elif lose_session and transport.listener:
                asyncio.get_running_loop().call_soon(transport.listener.end, "lost")

        with without_loans(), mock.patch.object(Transport, "_send", intercept):
            yield
            if not lose_session:
                self.end_session()

    def test_success_is_recorded_after_the_session_is_lost(self) -> None:
        with self.drop(wire.RELEASE, lose_session=True):
            self.assertEqual(self.once()(), "ran")
        self.assert_succeeded()

    def test_success_is_recorded_if_the_session_ends_before_the_release(self) -> None:
        lock = self.client.lock(self.name, every=YEARLY)
        lock._grant.record_end = self.end_session
        lock.release(outcome="succeeded")
        self.assert_succeeded()

    def test_success_is_recorded_after_the_hold_has_ended(self) -> None:
        async def main() -> None:
            async with lockd.AsyncClient(ttl=600, timeout=TIMEOUT) as client:
                lock = await client.lock(self.name, every=YEARLY, background_release=True)
                lock._grant.record_end = lambda: self.other.break_lock(self.name, lock.token, now=True)
                await lock.release(outcome="succeeded")

        asyncio.run(main())
        self.assert_succeeded()

    def test_success_of_an_expired_lease_is_recorded(self) -> None:
        lease = self.client.lease(self.name, ttl=600, every=YEARLY)
        self.other.release_lease(lease.ref)
        lease.release(outcome="succeeded")
        self.assert_succeeded()

    def test_failure_is_not_recorded_as_a_success(self) -> None:
        with self.drop(wire.RELEASE, lose_session=True):
            self.assertRaises(ZeroDivisionError, self.once(lambda: 1 / 0))
        self.assert_repeatable("unknown")

    def test_unrecorded_success_is_an_error(self) -> None:
        lock = self.client.lock(self.name, every=YEARLY)
        assert lock._grant.run
        lock._grant.run.timeout = 0.05
        with (
            self.drop(wire.RELEASE, wire.ACQUIRE_OPTIONS, lose_session=False),
            self.assertRaisesRegex(lockd.Unavailable, "work is done, but is not recorded and may run again"),
            lock,
        ):
            sys.exit(0)

    def test_shutdown_waits_until_the_success_is_recorded(self) -> None:
        acquire, shutdown = SessionState.acquire, self.client._worker.shut_down

        async def slow_report(session: SessionState, request: Any) -> object:
            shutdown(TIMEOUT)
            await asyncio.sleep(0.1)
            return await acquire(session, request)

        lock = self.client.lock(self.name, every=YEARLY)
        lock._grant.record_end = self.end_session
        with mock.patch.object(SessionState, "acquire", slow_report), mock.patch("lockd._drain._POLL_INTERVAL", 0):
            lock.release(outcome="succeeded")
        self.assert_succeeded()
