"""Tests for the results that releases report, and for the views of finished jobs."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import signal
import subprocess
import sys
import threading
from collections.abc import Generator
from typing import Any
from unittest import mock

import lockd
from lockd import Result, wire
from lockd._connection import Connection
from tests.support import TIMEOUT, ClientTest, break_hold, count_waiters, read_holder, wait_until

UNKNOWN, SUCCEEDED, FAILED, INTERRUPTED = Result(), Result("succeeded"), Result("failed"), Result("interrupted")


class ResultTest(ClientTest):
    def previous(self) -> Result:
        with self.other.lock(self.name, wait=TIMEOUT) as lock:
            return lock.previous_result

    def test_block_reports_its_exception_without_the_text(self) -> None:
        cases: list[tuple[BaseException, Result]] = [
            (KeyError("secret"), FAILED),
            (KeyboardInterrupt(), INTERRUPTED),
            (asyncio.CancelledError(), INTERRUPTED),
            (concurrent.futures.CancelledError(), INTERRUPTED),
            (GeneratorExit(), INTERRUPTED),
            (lockd.Lost("another lock"), INTERRUPTED),
            (SystemExit(), Result("succeeded", 0)),
            (SystemExit(0), Result("succeeded", 0)),
            (SystemExit(3), Result("failed", 3)),
            (SystemExit(-1), FAILED),
            (SystemExit("secret"), Result("failed", 1)),
            (subprocess.CalledProcessError(4, "secret"), Result("failed", 4)),
            (subprocess.CalledProcessError(-9, "secret"), FAILED),
        ]
        for i, (error, want) in enumerate(cases):
            with self.subTest(repr(error)):
                with self.assertRaises(type(error)), self.client.lock(f"{self.name}/{i}", at_least=600):
                    raise error
                self.assertEqual(self.other.holders(f"{self.name}/{i}")[0].result, want)

    def test_exit_from_a_signal_handler_is_an_interruption(self) -> None:
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: sys.exit()))
        with self.assertRaises(SystemExit), self.client.lock(self.name):
            signal.raise_signal(signal.SIGUSR1)
        self.assertEqual(self.previous(), Result("interrupted", 0))

    def test_set_result_takes_precedence(self) -> None:
        with self.assertRaises(KeyError), self.client.lock(self.name, at_least=600) as lock:
            lock.set_result("succeeded", exit_code=2, message="a" + "é" * 200)
            self.assertIsNone(self.other.holders(self.name)[0].result)
            raise KeyError
        self.assertEqual(self.other.holders(self.name)[0].result, Result("succeeded", 2, "a" + "é" * 127))

    def test_loss_takes_precedence_over_set_result(self) -> None:
        with self.assertRaises(lockd.Broken), self.client.lock(self.name) as lock:
            lock.set_result("succeeded", exit_code=0)
            break_hold(self.name, lock.token, grace=0)
            lock.wait_ended(TIMEOUT)
        self.assertEqual(self.previous(), Result("interrupted", 0))

    def test_failure_of_any_block_is_reported(self) -> None:
        with self.client.lock(self.name) as lock, contextlib.suppress(KeyError), lock:
            raise KeyError
        self.assertEqual(self.previous(), FAILED)

    def test_rejected_block_does_not_change_the_result(self) -> None:
        lock = self.client.lock(self.name)

        def enter() -> bool:
            patch.stop()
            with mock.patch.object(lock, "release"):
                self.assertRaises(lockd.NotHeld, lock.__enter__)
            return False

        patch = mock.patch.object(lock, "_skip_release", enter)
        with lock:
            patch.start()
        self.assertEqual(self.previous(), SUCCEEDED)

    def test_invalid_result_releases_nothing(self) -> None:
        lease: Any = self.client.lease(self.name, ttl=600)
        results: list[dict[str, Any]] = [
            {"outcome": "unknown"},
            {"outcome": 1},
            {"outcome": None, "exit_code": 0},
            {"outcome": None, "message": "text"},
            {"outcome": "failed", "exit_code": -1},
            {"outcome": "failed", "exit_code": 1 << 32},
            {"outcome": "failed", "message": KeyError()},
        ]
        for result in results:
            with self.subTest(result):
                self.assertRaises(lockd.Invalid, lease.set_result, **result)
                self.assertRaises(lockd.Invalid, lease.release, **result)
                self.assertRaises(lockd.Invalid, self.client.release_lease, lease.ref, **result)
                self.assertTrue(lease.held and self.other.check_token(self.name, lease.token))

    def test_invalid_result_does_not_turn_a_delayed_release_into_an_immediate_one(self) -> None:
        invalid: Any = {"after": 60, "outcome": "done"}
        with self.assertRaises(lockd.Invalid), self.client.lease(self.name + "/handle", ttl=600) as lease:
            lease.release(**invalid)
        with self.assertRaises(lockd.Invalid), self.client.lease(self.name + "/ref", ttl=600) as lease:
            self.client.release_lease(lease.ref, **invalid)
        self.assertEqual(len(list(self.other.list(self.name))), 2)

    def test_plain_release_sends_no_options(self) -> None:
        lock, lease = self.client.lock(self.name), self.client.lease(self.name + "/lease", ttl=600)
        with mock.patch.object(Connection, "send", autospec=True, side_effect=Connection.send) as send:
            lock.release()
            lease.release()
        last_fields = {kind: fields[-1] for (_, kind, fields, *_), _ in send.call_args_list}
        self.assertEqual((last_fields[wire.RELEASE], last_fields[wire.RELEASE_LEASE]), (lock.token, lease.token))

    def test_leases_report_and_receive_results(self) -> None:
        self.client.release_lease(self.other.lease(self.name, ttl=600).ref, outcome="failed", exit_code=3)
        lease = self.other.lease(self.name, ttl=600)
        renewed = self.client.renew_lease(lease.ref, 600)
        self.assertEqual([lease.previous_result, renewed.previous_result], [Result("failed", 3)] * 2)
        renewed.release(after=60, outcome="succeeded", message="done")
        self.assertEqual(self.other.holders(self.name)[0].result, Result("succeeded", message="done"))

    def test_hold_that_ends_without_a_report_was_interrupted(self) -> None:
        self.client.lease(self.name, ttl=0.5)
        self.assertEqual(self.previous(), INTERRUPTED)

    def test_close_interrupts_the_callers_block_and_loop(self) -> None:
        with self.assertRaises(lockd.Lost), self.client.lock(self.name):
            campaign = self.client.campaign(self.name + "/loop")
            next(campaign)
            bare = self.client.lock(self.name + "/bare")
            self.client.close()
        self.assertRaises(lockd.Lost, bare.release)
        campaign.close()
        results = [self.other.lock(self.name + suffix).previous_result for suffix in ("", "/loop", "/bare")]
        self.assertEqual(results, [INTERRUPTED, INTERRUPTED, UNKNOWN])

    @mock.patch("lockd._engine._MAX_BLOCK_WAIT", TIMEOUT)
    def test_close_interrupts_the_block_of_another_thread(self) -> None:
        lock = self.client.lock(self.name)
        with self.assertRaises(lockd.Lost), lock:
            threading.Thread(target=self.client.close).start()
            lock.wait_ended(TIMEOUT)
        self.assertEqual(self.previous(), INTERRUPTED)

    def test_closed_generator_interrupts_its_block(self) -> None:
        def steps() -> Generator[None, None, None]:
            with self.client.lock(self.name):
                yield

        next(steps())
        self.assertEqual(self.previous(), INTERRUPTED)

    def test_campaign_reports_only_what_it_can_observe(self) -> None:
        campaign = self.client.campaign(self.name)
        next(campaign)
        self.assertEqual(next(campaign).previous_result, SUCCEEDED)
        campaign.close()  # as after a break statement or an exception
        self.assertEqual(self.previous(), UNKNOWN)

        with self.assertRaises(KeyError):
            for leadership in self.client.campaign(self.name):
                with leadership:
                    raise KeyError
        self.assertEqual(self.previous(), FAILED)

        next(campaign := self.client.campaign(self.name))
        self.assertRaises(KeyboardInterrupt, campaign.throw, KeyboardInterrupt())
        self.assertEqual(self.previous(), INTERRUPTED)

    def test_yielded_leader_was_interrupted(self) -> None:
        campaign = self.client.campaign(self.name, yield_after=0)
        leadership = next(campaign)
        successor = concurrent.futures.ThreadPoolExecutor().submit(self.other.lock, self.name, priority=1)
        leadership.wait_ended(TIMEOUT)
        campaign.close()
        self.assertEqual(successor.result(TIMEOUT).previous_result, INTERRUPTED)

    def test_async_campaign_and_canceled_block(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client:
                campaign = client.campaign(self.name)
                await campaign.__anext__()
                self.assertEqual((await campaign.__anext__()).previous_result, SUCCEEDED)
                await campaign.aclose()
                async with client.lock(self.name) as lock:
                    self.assertEqual(lock.previous_result, UNKNOWN)
                    asyncio.get_running_loop().call_soon(next(iter(asyncio.all_tasks())).cancel)
                    await asyncio.sleep(TIMEOUT)

        self.assertRaises(asyncio.CancelledError, asyncio.run, run())
        self.assertEqual(self.previous(), INTERRUPTED)

    def test_run_once_reports_the_result_of_the_job(self) -> None:
        @lockd.run_once(self.name, at_least=600, client=self.client)
        def job() -> None:
            raise subprocess.CalledProcessError(3, "job")

        self.assertRaises(subprocess.CalledProcessError, job)
        self.assertEqual(self.previous(), Result("failed", 3))


class ElectionTest(ClientTest):
    def test_retained_hold_is_not_the_leader(self) -> None:
        self.client.lock(self.name, at_least=600).release()
        self.assertIsNone(self.other.leader(self.name))
        with self.other.observe(self.name) as leaders:
            self.assertIsNone(next(leaders))

    def test_lease_is_a_leader(self) -> None:
        lease = self.client.lease(self.name, ttl=600)
        with self.other.observe(self.name) as leaders:
            self.assertEqual((leader := next(leaders)) and leader.token, lease.token)

    def test_only_the_request_of_a_campaign_is_a_candidate(self) -> None:
        def is_candidate(name: str) -> bool:
            metadata = read_holder(self.other, name).metadata
            return wire.unpack(metadata or b"")[5:] == [True]

        def hand_over(holder: lockd.Lock) -> None:
            wait_until(lambda: count_waiters(self.name))
            holder.hand_over(timeout=TIMEOUT)

        async def run() -> list[bool]:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client:
                holder = self.other.lock(self.name)
                campaign = client.campaign(self.name, prepare=lambda: client.lock(self.name + "/prepare"))
                threading.Thread(target=hand_over, args=[holder]).start()
                await campaign.__anext__()
                await client.lock(self.name + "/body")
                return [is_candidate(self.name + suffix) for suffix in ("", "/prepare", "/body")]

        self.assertEqual(asyncio.run(run()), [True, False, False])
