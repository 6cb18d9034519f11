"""Tests for the accepted forms of arguments, and for the errors that other values raise."""

from __future__ import annotations

import asyncio
import math
import pickle
import queue
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from typing import Any

import lockd
from lockd import guard, wire
from tests.support import NODE, TIMEOUT, ClientTest, count_waiters, wait_until


class ArgumentsTest(ClientTest):
    def check_error(
        self, kind: type[Exception], pattern: str, call: Callable[..., object], *args: Any, **kwargs: Any
    ) -> None:
        with self.subTest(pattern, args=args, kwargs=kwargs):
            with self.assertRaisesRegex(kind, pattern) as caught:
                call(*args, **kwargs)
            self.assertIsInstance(pickle.loads(pickle.dumps(caught.exception)), lockd.Invalid)

    def test_duration_forms(self) -> None:
        forms: dict[float, list[Any]] = {
            0: [0, False, "0", "0s", timedelta()],
            0.25: ["250ms", ".25", "250000\u00b5s", Decimal("0.25"), timedelta(milliseconds=250)],
            600: ["600", "10m", "10 min", " 10 minutes\n", "+10m"],
            5400: ["1.5h", "1h30m", "1h 30m"],
            129600: ["1d12h", "1.5 days", timedelta(days=1.5)],
        }
        for seconds, values in forms.items():
            for value in values:
                self.assertEqual(wire.nanoseconds("wait", value), seconds * wire.SECOND, value)

    def test_invalid_durations(self) -> None:
        for value in None, True, [5], b"5s":
            self.check_error(TypeError, "invalid delay", wire.nanoseconds, "delay", value)
        for text in "", "s", "soon", "5 x", "1h30", "1M", "-5s", "1e3", "nan", "1" * 10**6:
            self.check_error(ValueError, "invalid delay", wire.nanoseconds, "delay", text)
        for number in -1, -1e-12, math.nan, math.inf, 10**400, timedelta(-1), timedelta.max, "999999d":
            self.check_error(ValueError, "invalid delay", wire.nanoseconds, "delay", number)

    def test_every_duration_argument_accepts_text(self) -> None:
        with lockd.Client(ttl="10m", grace="5m", timeout="1m") as client:
            lock = client.lock(self.name, wait="5s", delay=timedelta(seconds=1))
            self.assertFalse(lock.wait_ended("1ms"))
            lease = client.lease(self.name + "/lease", ttl="1h")
            lease.renew("2h")
            self.assertGreater(lease.valid_for, 3600)
            self.assertGreater(client.renew_lease(lease.ref, "3h").valid_for, 7200)
            self.assertGreater(client.take_lease(lease.ref, "1d").valid_for, 80000)

    def test_unambiguous_values_work(self) -> None:
        options: Any = {"wait": False, "shared": True, "value": None, "parent": None, "priority": 1.0}
        client: Any = lockd.Client(iter([NODE]), timeout=math.inf)
        with client, client.lock(self.name, **options) as lock:
            self.assertEqual(client.holders(self.name, liveness=None)[0].mode, "shared")
            self.assertTrue(client.check_token(self.name, str(lock.token)))
            self.assertFalse(lock.wait_ended(-1))

    def test_wrong_options(self) -> None:
        wrong: list[tuple[str, Any]] = [
            *(("delay", None), ("delay", True), ("timeout", True), ("slots", True), ("count", 1.5)),
            *(("shared", "false"), ("shared", "yes"), ("shared", ["reader"]), ("shared", []), ("parent", 0)),
            *(("priority", "high"), ("priority", math.nan), ("value", 7), ("parent", "outer"), ("reentrant", "no")),
            *(("prepare", "warm"), ("prepare", asyncio.sleep)),
        ]
        for option, value in wrong:
            self.check_error(TypeError, option, self.client.lock, self.name, **{option: value})
        self.check_error(TypeError, "shared 3.*use slots", self.client.lock, self.name, shared=3)
        self.check_error(TypeError, "ttl None", self.client.lease, self.name, ttl=None)
        for option, advice in ("blocking_timeout", "use wait"), ("atLeast", "use at_least"), ("zzz", "valid options"):
            self.check_error(TypeError, f"'{option}'.*{advice}", self.client.lock, self.name, **{option: 1})
        self.assertIsNone(self.client.get(self.name))

    def test_limits(self) -> None:
        client, name, day_in_ms = self.client, self.name, 86_400_000
        excessive: dict[str, Any] = {"wait": day_in_ms, "delay": 5000, "priority": 101, "value": "x" * 65537}
        for option, value in excessive.items():
            self.check_error(ValueError, option, client.lock, name, **{option: value})
        self.check_error(ValueError, "invalid ttl .*numbers are seconds", client.lease, name, ttl=day_in_ms)
        self.check_error(ValueError, "count 2 requires slots", client.lock, name, count=2)
        self.check_error(ValueError, "name is longer than 512", client.lock, "x" * 513)
        self.check_error(ValueError, "too many names", client.lock, *map(str, range(65)))
        self.check_error(ValueError, "limit", client.get, name, limit=1001)
        self.check_error(ValueError, "page_size", client.list, page_size=0)
        self.check_error(ValueError, "grace", client.break_lock, name, 1, grace="25h")
        self.check_error(ValueError, "grace and now", client.break_lock, name, 1, grace=1, now=True)
        self.check_error(ValueError, "reason", client.break_lock, name, 1, reason="x" * 1025)

    def test_wrong_arguments(self) -> None:
        client, lock = self.client, self.client.lock(self.name)
        for method in client.lock, client.get, client.holders, client.leader, client.watch, client.observe:
            self.check_error(TypeError, "name", method, ["a", "b"])
        self.check_error(TypeError, "prefix", client.list, None)
        self.check_error(TypeError, "prefix", client.watch, "", prefix="jobs/")
        self.check_error(TypeError, "after", client.watch, "a", after=0)
        self.check_error(TypeError, "token", client.check_token, self.name, lock)
        self.check_error(TypeError, "ref", client.release_lease, lock)
        self.check_error(TypeError, "now", client.break_lock, self.name, lock.token, now="false")
        for wrap in guard.Gate(client).wsgi, guard.Gate(client).asgi:
            self.check_error(TypeError, "serialize", wrap, print, "reports", serialize="false")
        self.check_error(TypeError, "value", lock.set_value, {})
        self.check_error(TypeError, "timeout", lock.wait_ended, [1])
        for callback in "stop", False, None:
            self.check_error(TypeError, "callback must be a function", lock.on_breaking, callback)
            self.check_error(TypeError, "callback must be a function", lock.on_lost, callback)

    def test_wrong_settings(self) -> None:
        wrong: list[tuple[str, Any]] = [
            *(("endpoints", 7400), ("endpoints", ("host", 7400)), ("endpoints", b"host"), ("ttl", None)),
            *(("timeout", None), ("timeout", True), ("ttl", True), ("grace", True), ("credential", 7)),
            *(("identity", 0), ("program", b""), ("server_name", 7), ("server_name", b"lockd")),
        ]
        for setting, value in wrong:
            self.check_error(TypeError, setting, lockd.Client, **{setting: value})
        for tls in __file__, "false", "require", 0:
            self.check_error(TypeError, "invalid tls .*use ca_file", lockd.Client, tls=tls)
        self.check_error(ValueError, "timeout", lockd.Client, timeout=math.nan)

    def test_async_callback_is_awaited(self) -> None:
        async def run() -> None:
            losses: asyncio.Queue[lockd.Lost] = asyncio.Queue()
            async with lockd.AsyncClient() as client:
                (await client.lock(self.name)).on_lost(losses.put)
            self.assertIn("closed", str(await asyncio.wait_for(losses.get(), TIMEOUT)))

        asyncio.run(run())

    def test_blocking_client_runs_an_async_callback(self) -> None:
        losses: queue.Queue[lockd.Lost] = queue.Queue()

        async def on_lost(lost: lockd.Lost) -> None:
            await asyncio.sleep(0)
            losses.put(lost)

        self.client.lock(self.name).on_lost(on_lost)
        self.client.close()
        self.assertIn("closed", str(losses.get(timeout=TIMEOUT)))

    def test_wait_true_has_no_limit(self) -> None:
        with ThreadPoolExecutor() as pool:
            with self.other.lock(self.name):
                lock = pool.submit(self.client.lock, self.name, wait=True)
                wait_until(lambda: lock.done() or count_waiters(self.name))
                info = self.other.get(self.name)
            self.assertTrue(lock.result(TIMEOUT).held)
        self.assertEqual(info and [waiter.expires_in for waiter in info.waiters], [None])
