"""Tests that run under gevent or eventlet, each combination in its own process.

Usage: python -m tests.green_cases LIBRARY PATCHING

PATCHING is one of:
    first:    patch everything before importing lockd
    running:  patch everything after importing lockd, while a client holds a lock
    partial:  patch everything except threads
    none:     patch nothing
"""

from __future__ import annotations

import importlib
import sys
import warnings
from typing import Any

LIBRARY, PATCHING = sys.argv[1:3]
green: Any = importlib.import_module(LIBRARY)

if PATCHING == "running":
    early_client = importlib.import_module("lockd").Client(ttl=600, timeout=60)
    early_lock = early_client.lock(f"early/{LIBRARY}")
if PATCHING != "none":
    patch = importlib.import_module("gevent.monkey").patch_all if LIBRARY == "gevent" else green.monkey_patch
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # gevent warns if ssl has been imported
        patch(**{"thread": False} if PATCHING == "partial" else {})

import asyncio
import contextlib
import logging
import os
import socket
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

import lockd
from lockd import _threads
from tests.support import NODE, TIMEOUT, count_waiters

THREADS_ARE_GREEN = PATCHING not in ("partial", "none")
_threads._MAX_MAIN_SLEEP = 10 * TIMEOUT  # polling must not hide a lost wake-up


def join(greenlet: Any) -> Any:
    return greenlet.get() if LIBRARY == "gevent" else greenlet.wait()


def wait_until(condition: Callable[[], object]) -> None:
    with green.Timeout(TIMEOUT):
        while not condition():
            green.sleep(0.005)


class GreenTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name = f"{self.id()}/{LIBRARY}/{PATCHING}"
        self.client, self.other = lockd.Client(ttl=600, timeout=TIMEOUT), lockd.Client(ttl=600, timeout=TIMEOUT)
        self.addCleanup(self.client.close)
        self.addCleanup(self.other.close)

    @contextlib.contextmanager
    def waiter(self, work: Callable[[], object]) -> Iterator[Any]:
        """Yield a greenlet that is waiting for the test's lock, which the other client holds."""
        with self.other.lock(self.name):
            greenlet = green.spawn(work)
            wait_until(lambda: count_waiters(self.name))
            yield greenlet

    def test_django_query_under_a_lock(self) -> None:
        django, conf, db = map(importlib.import_module, ("django", "django.conf", "django.db"))
        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
        conf.settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.contenttypes"])
        django.setup()
        model = importlib.import_module("django.contrib.contenttypes.models").ContentType

        def query() -> object:
            with self.client.lock(self.name):
                with db.connection.schema_editor() as editor:
                    editor.create_model(model)
                model.objects.create(app_label="shop", model="order")
            return model.objects.get(app_label="shop").model

        self.assertEqual(join(green.spawn(query)), "order")
        self.assertRaises(RuntimeError, asyncio.get_running_loop)

    def test_greenlets_of_several_clients_exclude_each_other(self) -> None:
        total = 0

        def add(client: lockd.Client) -> None:
            nonlocal total
            with client.lock(self.name):
                seen = total
                green.sleep(0)
                total = seen + 1

        for greenlet in [green.spawn(add, client) for client in (self.client, self.other) * 25]:
            join(greenlet)
        self.assertEqual(total, 50)

    def test_keepalives_continue_while_a_greenlet_does_not_yield(self) -> None:
        lock = self.client.lock(self.name + "/held")
        # A waiting request shortens the keepalive interval.
        with self.waiter(lambda: self.client.lock(self.name)) as waiter:
            deadline, end = lock._grant.deadline.until, time.monotonic() + TIMEOUT
            while lock.held and lock._grant.deadline.until == deadline:
                self.assertLess(time.monotonic(), end)
        self.assertTrue(lock.held and join(waiter).held)

    def test_kill_cancels_the_wait(self) -> None:
        with self.waiter(lambda: self.client.lock(self.name)) as waiter:
            waiter.kill()
            wait_until(lambda: not count_waiters(self.name))

    def test_kill_interrupts_a_block(self) -> None:
        def work() -> None:
            with self.client.lock(self.name) as lock:
                entered.append(lock)
                lock.wait_ended()

        entered: list[lockd.Lock] = []
        greenlet = green.spawn(work)
        wait_until(lambda: entered)
        greenlet.kill()
        self.assertEqual(self.other.lock(self.name).previous_result.outcome, "interrupted")

    def test_timeout_cancels_the_wait(self) -> None:
        with self.other.lock(self.name), self.assertRaises(green.Timeout), green.Timeout(0.05):
            self.client.lock(self.name)
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)

    def test_kill_releases_a_grant_that_was_not_yet_delivered(self) -> None:
        (waiting := _threads.new_lock()).acquire()
        self.client._worker.call_soon(waiting.acquire)  # otherwise the grant can precede the wait
        waiter = green.spawn(lambda: self.client.lock(self.name))
        green.sleep(0)
        waiting.release()
        # The hub does not run during this loop, so the waiter cannot receive its grant.
        while not ((session := self.client._worker.engine.current_session) and session.grants):
            pass
        waiter.kill()
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)

    def test_callbacks_and_wait_ended(self) -> None:
        lock, threads = self.client.lock(self.name), []
        lock.on_breaking(lambda _: threads.append(threading.get_native_id()))
        lock.on_lost(lambda _: threads.append(threading.get_native_id()))
        waiter = green.spawn(lock.wait_ended)
        self.assertFalse(lock.wait_ended(timeout=0.01))
        self.other.break_lock(self.name, lock.token, grace=300)
        wait_until(lambda: threads)
        self.client.close()
        self.assertTrue(join(waiter))
        wait_until(lambda: len(threads) == 2)
        self.assertEqual([thread == threading.get_native_id() for thread in threads], [THREADS_ARE_GREEN] * 2)

    @unittest.skipUnless(THREADS_ARE_GREEN, "a native event would block the hub")
    def test_only_a_callback_can_wake_the_application(self) -> None:
        lock, lost = self.client.lock(self.name), threading.Event()
        lock.on_lost(lambda _: lost.set())
        worker = self.client._worker
        worker.call_soon(lambda: asyncio.get_running_loop().call_later(0.05, worker.close))
        self.assertTrue(lost.wait())

    def test_log_handlers_run_in_the_hub(self) -> None:
        self.client.lock(self.name)
        with self.assertLogs("lockd", logging.INFO) as logs:
            self.client.close()
            wait_until(lambda: logs.records)
        self.assertEqual(logs.records[0].threadName == "lockd", not THREADS_ARE_GREEN)

    def test_blocked_log_handler_does_not_delay_a_callback(self) -> None:
        lock, lost, resume = self.client.lock(self.name), list[lockd.Lost](), threading.Event()
        lock.on_lost(lost.append)
        with self.assertLogs("lockd", logging.INFO) as logs:
            logging.getLogger("lockd").handlers[0].addFilter(lambda _: resume.wait())
            self.client.close()
            wait_until(lambda: lost)
            resume.set()
            wait_until(lambda: logs.records)

    def test_async_callbacks_run_concurrently(self) -> None:
        started: list[None] = []
        finished: list[None] = []

        async def stop() -> None:
            started.append(None)
            while len(started) < 2:  # noqa: ASYNC110 - each callback has its own loop
                await asyncio.sleep(0.001)
            finished.append(None)

        for suffix in "ab":
            self.client.lock(self.name + suffix).on_lost(stop)
        self.client.close()
        wait_until(lambda: len(finished) == 2)

    def test_watch(self) -> None:
        with self.other.watch(self.name) as events:
            reader = green.spawn(lambda: [next(events).kind for _ in range(2)])
            green.sleep(0)
            self.client.lock(self.name).release()
            self.assertEqual(join(reader), ["granted", "ended"])

    def test_host_name(self) -> None:
        with lockd.Client("localhost:" + NODE.split(":")[1], ttl=600) as client:
            with self.waiter(lambda: client.lock(self.name)) as waiter:
                pass
            self.assertTrue(self.other.check_token(self.name, join(waiter).token))

    def test_tls(self) -> None:
        certs = Path(os.environ["TEST_CERTS"])
        files: Any = {
            "ca_file": certs / "ca.crt",
            "cert_file": certs / "first/tls.crt",
            "key_file": certs / "first/tls.key",
        }
        with (
            lockd.Client(os.environ["TEST_TLS_NODE"], timeout=TIMEOUT, **files) as client,
            client.lock(self.name) as lock,
        ):
            self.assertTrue(client.check_token(self.name, lock.token))

    def test_close_in_a_task_waits_for_the_block_of_a_greenlet(self) -> None:
        async def close() -> None:
            join(green.spawn(lock.__enter__))  # runs while the task is the thread's current one
            self.assertTrue(lock._grant.is_used_by_another(_threads.Caller()), "close would not wait")
            self.client.close()

        lock = self.client.lock(self.name)
        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
            asyncio.run(close())
        self.assertTrue(self.other.holders(self.name))

    def test_unreachable_node(self) -> None:
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            with lockd.Client(f"127.0.0.1:{unused.getsockname()[1]}", timeout=0.05) as client:
                self.assertRaises(lockd.Unavailable, client.leader, self.name)

    def test_fork(self) -> None:
        with self.client.lock(self.name + "/parent") as lock:
            if (child := os.fork()) == 0:
                try:
                    # gunicorn's workers reset the hub in the same way.
                    (green.reinit if LIBRARY == "gevent" else green.hubs.use_hub)()
                    self.assertFalse(lock.held)
                    self.test_greenlets_of_several_clients_exclude_each_other()
                    os._exit(0)
                finally:
                    os._exit(1)
            self.assertEqual(os.waitpid(child, 0)[1], 0)
            self.assertTrue(self.client.check_token(self.name + "/parent", lock.token))

    @unittest.skipUnless(PATCHING == "running", "no lock predates the patching")
    def test_lock_survives_the_patching(self) -> None:
        self.assertTrue(early_client.check_token(early_lock.names[0], early_lock.token))
        early_lock.release()
        early_client.close()


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], verbosity=2)
