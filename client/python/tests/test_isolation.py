"""Tests that blocked code of the application or the system delays no keepalive and no loss."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import gc
import logging
import queue
import socket
import tempfile
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import lockd
from lockd import _lookup, _outbox, _security, _threads
from lockd._log import log
from tests.support import NODE, TIMEOUT, ClientTest, simulate_suspend, wait_until


class BlockedTest(ClientTest):
    def setUp(self) -> None:
        super().setUp()
        self.blocked, self.resume = queue.Queue[threading.Thread](), threading.Event()
        self.addCleanup(self.resume.set)

    def block(self, *_args: object, **_kwargs: object) -> bool:
        self.blocked.put(threading.current_thread())
        return self.resume.wait()

    def finalizer(self) -> Any:
        """Return a callable object whose finalizer blocks."""
        return type("Finalizer", (), {"__del__": self.block, "__call__": lambda *_: None})()

    def assert_reconnects(self, client: lockd.Client, lock: lockd.Lock) -> None:
        """Close the client's connection, and wait for a keepalive on a new one."""
        until, dialer = lock._grant.deadline.until, client._worker.engine.dialer
        client._worker.call_soon(lambda: next(iter(dialer.connections)).close())
        wait_until(lambda: lock._grant.deadline.until > until)

    def assert_loss_is_signaled(self, lock: lockd.Lock, cause: Callable[[], object] | None = None) -> None:
        losses = queue.Queue[lockd.Lost]()
        lock.on_lost(losses.put)
        if cause:
            cause()
        else:
            self.other.break_lock(lock.names[0], lock.token)
        self.assertIsInstance(losses.get(timeout=TIMEOUT), lockd.Lost)


class IsolationTest(BlockedTest):
    def test_traceback_does_not_keep_an_ended_thread_registered(self) -> None:
        errors: list[tuple[weakref.ref[object], Exception]] = []

        def fail() -> None:
            try:
                raise OSError
            except OSError as error:
                errors.append((weakref.ref(_threads._local.marker), error))

        _threads.start_own_thread("test", fail)
        wait_until(lambda: errors and not any(marker() for marker, _ in errors))

    @contextlib.contextmanager
    def blocked_logger(self) -> Iterator[Any]:
        with self.assertLogs("lockd", logging.INFO) as logs:
            logging.getLogger("lockd").handlers[0].addFilter(lambda _: self.resume.is_set() or self.block())
            yield logs
            self.resume.set()
            wait_until(lambda: not _outbox.logs._items)

    def test_log_filter(self) -> None:
        lock = self.client.lock(self.name)
        with self.blocked_logger():
            self.assert_reconnects(self.client, lock)
            self.blocked.get(timeout=TIMEOUT)
            self.assert_loss_is_signaled(lock, self.client.close)

    def test_log_queue_is_bounded(self) -> None:
        with self.blocked_logger() as logs:
            for number in range(_outbox.MAX_QUEUED + 7):
                log.info("%d", number)
        self.assertEqual(len(logs.records), _outbox.MAX_QUEUED + 1)
        self.assertIn("dropped 7 log records", logs.output[1])
        self.assertEqual(logs.records[0].funcName, "test_log_queue_is_bounded")

    def test_log_filter_of_asyncio(self) -> None:
        logger = logging.getLogger("asyncio")
        with self.assertLogs(logger, logging.DEBUG) as logs:
            logger.handlers[0].addFilter(self.block)
            lock = self.client.lock(self.name)
            self.client._worker.call_soon(lambda: logger.warning("socket.send() raised exception."))
            self.blocked.get(timeout=TIMEOUT)
            self.assert_loss_is_signaled(lock)
            self.resume.set()
            wait_until(lambda: logs.records)

    def test_lock_of_the_logging_module(self) -> None:
        lock, logger = self.client.lock(self.name), logging.getLogger("lockd")
        self.other.holders(self.name)
        with self.assertLogs(logger, logging.INFO):
            with vars(logging)["_lock"]:
                logger.setLevel(logging.INFO)  # clears the cache of isEnabledFor
                self.assert_reconnects(self.client, lock)
            wait_until(lambda: not _outbox.logs._items)

    def test_name_resolution(self) -> None:
        host, port = NODE.split(":")
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        with (
            mock.patch.object(socket, "getaddrinfo", return_value=addresses) as resolve,
            mock.patch("lockd._dialer.Dialer.addresses", return_value=[f"node.invalid:{port}"]),
            mock.patch.object(_lookup, "_RETRY_INTERVAL", 0),
            mock.patch.object(_lookup, "_MAX_THREADS", 1),
            self.assertLogs("lockd", logging.WARNING) as logs,
            lockd.Client(ttl=600, timeout=TIMEOUT) as client,
        ):
            lock = client.lock(self.name)
            resolve.side_effect = self.block
            for _ in range(2):
                self.assert_reconnects(client, lock)
        self.assertEqual(resolve.call_count, 2)
        self.assertIn("resolving node.invalid", logs.output[0])

    def test_credential_file(self) -> None:
        def read(_: object) -> bytes:
            self.block()
            return b""

        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "credential").touch()
            with lockd.Client(ttl=600, timeout=TIMEOUT, credential_file=Path(directory, "credential")) as client:
                lock = client.lock(self.name)
                with mock.patch.object(_security._File, "snapshot", read), self.assertLogs("lockd") as logs:
                    self.assert_reconnects(client, lock)
                    wait_until(lambda: any("credential files" in line for line in logs.output))

    def test_callback(self) -> None:
        lock = self.client.lock(self.name)
        lock.on_breaking(self.block)
        lock.on_lost(self.block)
        self.assert_loss_is_signaled(lock)

    def test_body_is_canceled_before_a_callback_runs(self) -> None:
        order: list[str] = []

        async def run() -> None:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client:
                lock = await client.lock(self.name)
                lock.on_breaking(lambda _: order.append("callback"))
                lock.on_lost(lambda _: order.append("callback"))
                async with lock:
                    try:
                        self.other.break_lock(self.name, lock.token)
                        await asyncio.Event().wait()
                    finally:
                        order.append("canceled")

        self.assertRaises(lockd.Broken, asyncio.run, run())
        self.assertEqual(order, ["canceled", "callback", "callback"])

    def test_no_thread_can_be_started(self) -> None:
        lock = self.client.lock(self.name)
        lock.on_lost(mock.Mock(side_effect=asyncio.CancelledError))  # it is not an Exception
        self.other.holders(self.name)
        with (
            mock.patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread")),
            mock.patch("sys.excepthook") as report,
        ):
            self.assert_reconnects(self.client, lock)
            self.assert_loss_is_signaled(lock)
        self.assertIs(report.call_args.args[0], asyncio.CancelledError)

    def test_finalizer_of_a_callback(self) -> None:
        lock, held = self.client.lock(self.name), self.client.lock(self.name + "/other")
        self.other.holders(self.name)  # its thread must not reuse the ID of the pool's thread
        with mock.patch("lockd._callbacks.start_callback", lambda *_: None):  # its thread finishes first
            # Without the GIL, the thread that has created an object can be the one that frees it.
            with ThreadPoolExecutor() as pool:
                pool.submit(lambda: lock.on_lost(self.finalizer()))
            self.other.break_lock(self.name, lock.token)
            self.blocked.get(timeout=TIMEOUT)
        self.assert_loss_is_signaled(held)

    def test_engine_keeps_no_context_variable(self) -> None:
        variable, finalized = contextvars.ContextVar[object]("variable"), list[threading.Thread]()
        token = variable.set(type("Value", (), {"__del__": lambda _: finalized.append(threading.current_thread())})())
        self.client.lock(self.name)
        variable.reset(token)
        self.assertEqual(finalized, [threading.current_thread()])

    def test_garbage_collection_in_the_thread_of_the_client(self) -> None:
        lock = self.client.lock(self.name)

        def collect() -> None:
            cycle = self.finalizer()
            cycle.cycle = cycle
            del cycle
            gc.collect()

        self.client._worker.call_soon(collect)
        self.blocked.get(timeout=TIMEOUT)
        with contextlib.ExitStack() as stack:
            self.assert_loss_is_signaled(lock, lambda: stack.enter_context(simulate_suspend(600)))
        with contextlib.ExitStack() as stack:
            lease = self.other.lease(self.name + "/other", ttl=600)
            self.other._worker.call_soon(self.block)
            self.assert_loss_is_signaled(lease, lambda: stack.enter_context(simulate_suspend(600)))

    def test_methods_of_an_argument_run_in_the_caller(self) -> None:
        threads: set[threading.Thread] = set()

        def record(*_: object) -> str:
            threads.add(threading.current_thread())
            return "text"

        methods = dict.fromkeys(("__repr__", "__str__", "__format__"), record)
        self.other.lock(self.name)
        self.assertRaises(lockd.NotAcquired, self.client.lock, type("Name", (str,), methods)(self.name), wait=0)
        ref = self.client.lease(self.name + "/lease", ttl=600).ref
        for method in self.client.renew_lease, self.client.take_lease:
            self.assertRaises(lockd.Invalid, method, ref, type("TTL", (), methods)())
        self.assertEqual(threads, {threading.current_thread()})

    def test_frozen_clock(self) -> None:
        lock = self.client.lock(self.name)
        with mock.patch.object(time, "monotonic", return_value=0), mock.patch.object(time, "time", return_value=0):
            self.assertFalse(lock.wait_ended(timeout=0.01))
            self.assert_reconnects(self.client, lock)
