"""Tests of run_once with retry_failed and wait."""

from __future__ import annotations

import asyncio
import pickle
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd._pacer import Pacer
from tests.support import TIMEOUT, ClientTest, count_waiters, is_queued, simulate_suspend, wait_until


def previous_outcome() -> str:
    return lockd.current_lock().previous_result.outcome


class StandbyTest(ClientTest):
    def once(self, job: Callable[[], Any] = previous_outcome, **options: Any) -> Callable[[], Any]:
        defaults = {"at_least": "1h", "retry_failed": True, "timeout": TIMEOUT, "client": self.client}
        return lockd.run_once(self.name, **{**defaults, **options})(job)

    def start_elsewhere(self) -> lockd.Lock:
        return self.other.lock(self.name, at_least="1h", retry_failed=True)

    def block(self) -> lockd.Lock:
        """Hold the lock without a run, so that no retry delay follows a failure."""
        return self.other.lock(self.name)

    def stand_by(self, call: Callable[[], Any]) -> Future[Any]:
        pool = ThreadPoolExecutor()
        self.addCleanup(pool.shutdown, wait=False)
        result = pool.submit(call)
        wait_until(lambda: result.done() or is_queued(self.client))
        return result

    def test_failed_run_is_repeated_until_it_succeeds(self) -> None:
        self.assertRaises(ZeroDivisionError, self.once(lambda: 1 / 0, expect_every="1d"))
        self.assertEqual([self.once()(), self.once()(), self.once(wait=True)()], ["failed", None, None])
        with self.assertRaises(lockd.Skipped) as caught:
            self.start_elsewhere()
        self.assertIsInstance(pickle.loads(pickle.dumps(caught.exception)), lockd.Skipped)

    def test_standby_outlasts_its_timeout_and_its_session(self) -> None:
        holder, worker = self.block(), self.client._worker
        standby = self.stand_by(self.once(wait="30m", timeout="1ms"))
        session = worker.engine.current_session
        assert session
        worker.call_soon(lambda: session.end("lost"))
        wait_until(lambda: standby.done() or worker.engine.current_session not in (session, None))
        holder.release(outcome="failed")
        self.assertEqual(standby.result(TIMEOUT), "failed")

    def test_success_skips_the_standby(self) -> None:
        async def job() -> None:
            self.fail("the job ran")

        with self.start_elsewhere():
            standby = self.stand_by(lambda: asyncio.run(self.once(job, wait="30m")()))
        self.assertIsNone(standby.result(TIMEOUT))

    def test_short_wait_skips_only_a_running_job(self) -> None:
        holder = self.start_elsewhere()
        for wait in None, "1ns", "20ms":
            self.assertIsNone(self.once(wait=wait)())
        holder.release(outcome="failed")
        self.assertRaises(lockd.Missed, self.once(wait="1ns"))

    def test_short_wait_runs_the_job_under_a_free_lock(self) -> None:
        self.assertEqual(self.once(wait="1ns")(), "unknown")

    def test_grant_after_the_wait_time_is_passed_on(self) -> None:
        holder = self.block()
        standby = self.stand_by(self.once(wait=100, timeout=300))
        with simulate_suspend(101):
            holder.release(outcome="failed")
            self.assertIsNone(standby.result(TIMEOUT))
            self.assertEqual(self.once(wait=TIMEOUT)(), "failed")

    def test_overload_is_not_a_skip(self) -> None:
        with (
            mock.patch.multiple(Pacer, may_acquire=lambda _: False, is_throttled=lambda _: True),
            mock.patch("lockd._commands._MIN_BACKLOG_TIMEOUT", 0),
        ):
            self.assertRaisesRegex(lockd.Unavailable, "overloaded", self.once(wait="1ms"))

    def test_shutdown_ends_even_a_nested_standby(self) -> None:
        def work() -> None:
            with self.client.lock(self.name + "/outer"):
                self.once(wait="30m")()

        with self.start_elsewhere():
            standby = self.stand_by(work)
            self.assertTrue(self.client.shutdown(TIMEOUT))
            self.assertRaises(lockd.Closed, standby.result, TIMEOUT)

    def test_exit_ends_only_the_standbys_of_a_pool(self) -> None:
        program = """
import concurrent.futures, lockd, sys, threading
job = lockd.run_once(sys.argv[1], at_least="1h", retry_failed=True, wait=60)(lambda: print("ran"))
pool = concurrent.futures.ThreadPoolExecutor()
pool.submit(job).add_done_callback(lambda done: print(done.exception(), flush=True))
threading.Thread(target=job).start()
sys.stdin.read()
"""
        holder, command = self.block(), [sys.executable, "-c", program, self.name]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdin and process.stdout
            wait_until(lambda: count_waiters(self.name) == 2)
            process.stdin.close()
            self.assertEqual(process.stdout.readline(), "the process is exiting\n")
            holder.release(outcome="failed")
            self.assertEqual(process.stdout.read(), "ran\n")

    def test_invalid_options_are_rejected_before_the_first_call(self) -> None:
        cases: dict[str, dict[str, Any]] = {
            "wait requires every or retry_failed": {"wait": 1, "retry_failed": False},
            "requires a positive at_least": {"at_least": 0},
            "invalid retry_failed": {"retry_failed": "no"},
            "invalid wait": {"wait": "31d"},
            "at_most": {"at_most": 0},
            "1 second": {"expect_every": 0},
            "366 days": {"expect_every": "367d"},
        }
        for message, options in cases.items():
            with self.subTest(message), self.assertRaisesRegex(lockd.Invalid, message):
                self.once(**options)
