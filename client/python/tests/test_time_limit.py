"""Tests of at_most and progress."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import lockd
from lockd import Result, _time_limit, wire
from lockd._durations import format_duration
from tests.support import TIMEOUT, ClientTest, simulate_suspend, wait_until

LIMIT = 120  # seconds; only a simulated suspend reaches it
EXCEEDED = Result("interrupted", message="time limit of 2m exceeded")


def pass_limit(lock: lockd.Lock | lockd.AsyncLock) -> None:
    """Make the limit pass without touching the lock, so that the client must notice it."""
    assert lock._grant.limit
    lock._grant.limit.until = 0


def stop_time(seconds: int) -> contextlib.AbstractContextManager[object]:
    return mock.patch.object(_time_limit, "_MAX_STOP_TIME", seconds * wire.SECOND)


class TimeLimitTest(ClientTest):
    def retained_result(self) -> Result | None:
        return self.other.holders(self.name)[0].result

    def assert_replaced(self) -> None:
        with self.other.lock(self.name, wait=TIMEOUT) as lock:
            self.assertEqual((lock.previous, lock.previous_result.outcome), ("expired", "interrupted"))

    def test_work_is_signaled_before_the_release(self) -> None:
        unlimited, signaled = self.client.lock(self.name + "/other"), threading.Event()
        with stop_time(600):
            lock = self.client.lock(self.name, at_most=LIMIT, at_least=600)
        with unlimited, self.assertRaisesRegex(lockd.TimeLimit, "time limit of 2m"), lock:
            lock.set_result("succeeded", exit_code=0, message="done")
            lock.on_lost(signaled.set)
            pass_limit(lock)
            self.assertTrue(signaled.wait(TIMEOUT))
            self.assertFalse(lock.held)
            threading.Event().wait(2 * _time_limit._POLL_INTERVAL)  # for an early release to show
            self.assertIsNone(self.retained_result())
        self.assertEqual(self.retained_result(), EXCEEDED)

    def test_progress_restarts_the_timer_until_the_limit(self) -> None:
        lock = self.client.lock(self.name, at_most=LIMIT, delay=60)
        self.assertLessEqual(lock.valid_for, LIMIT)
        for seconds in 60, 120, 180:
            with simulate_suspend(seconds):
                lock.check()
                lock.progress()
        with simulate_suspend(180 + LIMIT):
            lock.progress()
            self.assertRaises(lockd.TimeLimit, lock.check)
        self.assertRaises(lockd.TimeLimit, lock.release)
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)  # the lock-delay

    def test_stuck_work_loses_all_levels(self) -> None:
        with stop_time(0):
            outer = self.client.lock(self.name, at_most=LIMIT)
            inner = self.client.lock(self.name, parent=outer, reentrant=True)
        with self.assertRaises(lockd.TimeLimit), outer, inner:
            pass_limit(outer)
            self.assertIsInstance(inner.lost, lockd.TimeLimit)
            self.assert_replaced()

    def test_blocked_event_loop_loses_the_lock(self) -> None:
        @lockd.run_once(self.name, at_least=600, retry_failed=True, at_most=LIMIT, client=self.client)
        async def job() -> None:
            pass_limit(lockd.current_lock())
            self.assert_replaced()
            await asyncio.Event().wait()

        with stop_time(0):
            self.assertRaises(lockd.TimeLimit, asyncio.run, job())

    def test_stuck_leader_is_replaced_after_yielding(self) -> None:
        with stop_time(0), ThreadPoolExecutor() as pool:
            for leadership in self.client.campaign(self.name, yield_after=0, at_most=LIMIT):
                successor = pool.submit(self.other.lock, self.name, priority=1, wait=TIMEOUT)
                leadership.wait_ended(TIMEOUT)
                self.assertIsInstance(leadership.lost, lockd.Yielded)
                pass_limit(leadership)
                with successor.result() as lock:
                    self.assertEqual(lock.previous, "expired")
                break

    def test_leader_campaigns_again(self) -> None:
        terms = itertools.count()

        def work(leadership: lockd.Lock) -> str:
            if next(terms) == 0:
                pass_limit(leadership)
            return leadership.previous_result.outcome

        with self.assertLogs("lockd") as logs:
            self.assertEqual(self.client.lead(self.name, work, at_most=LIMIT), "interrupted")
            wait_until(lambda: "time limit" in str(logs.output))

    def test_release_after_close_reports_the_limit(self) -> None:
        lock = self.client.lock(self.name, at_most="1ms")
        lock.wait_ended(TIMEOUT)
        self.client.close()
        self.assertRaises(lockd.TimeLimit, lock.release)
        self.assert_replaced()

    def test_exit_reports_the_limit(self) -> None:
        program = (
            "import lockd, sys; lock = lockd.Client().lock(sys.argv[1], at_most='1ms', at_least=600);"
            "lock.set_result('succeeded'); lock.wait_ended()"
        )
        subprocess.run([sys.executable, "-c", program, self.name], check=True, timeout=TIMEOUT)
        wait_until(self.retained_result)
        self.assertEqual(self.retained_result(), Result("interrupted", message="time limit of 1ms exceeded"))

    def test_caller_and_cluster_agree_if_the_limit_races_with_the_release(self) -> None:
        for seed in range(200):
            rng, name, outcome = random.Random(seed), f"{self.name}/{seed}", "succeeded"
            limit, background = rng.uniform(0.0001, 0.002), rng.random() < 0.5
            try:
                with self.client.lock(name, at_most=limit, at_least=600, background_release=background) as lock:
                    for _ in range(rng.randrange(3)):
                        lock.progress()
                        lock.wait_ended(rng.uniform(0, limit))
            except lockd.TimeLimit:
                outcome = "interrupted"
            result = self.client.holders(name)[0].result
            self.assertEqual(result and result.outcome, outcome, f"seed {seed}")

    def test_invalid_limits(self) -> None:
        values: list[Any] = [0, -1, True, False, "soon", float("inf"), []]
        for value in values:
            self.assertRaisesRegex(lockd.Invalid, "at_most", self.client.lock, self.name, at_most=value)
            self.assertRaisesRegex(lockd.Invalid, "at_most", self.client.lead, self.name, print, at_most=value)
        self.assertRaisesRegex(lockd.Invalid, "lease", self.client.lease, self.name, ttl=1, at_most=1)
        with self.client.lock(self.name) as lock, self.assertRaisesRegex(lockd.Invalid, "re-entry"):
            lock.progress()  # has no effect
            self.client.lock(self.name, parent=lock, reentrant=True, at_most=1)

    def test_duration_in_the_message(self) -> None:
        for text in "0.5ms", "300ms", "1.5s", "1m30s", "1h", "48h5s":
            self.assertEqual(format_duration(wire.nanoseconds("at_most", text)), text)
