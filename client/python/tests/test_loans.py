"""Tests for the requests that a caller sends on its own thread."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import itertools
import opcode
import os
import sys
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import FrameType
from typing import Any
from unittest import mock

import lockd
from lockd import _direct_io, _loan, wire
from lockd._connection import Connection
from lockd._engine import Engine
from lockd._grant import Deadline
from lockd._job import Job
from lockd._loop import Loop
from tests.support import TIMEOUT, ClientTest, count_waiters, wait_until

_JOB_CODES = Job.result.__code__, Job.raw_result.__code__
# These change only the frame's stack or position. Any code that they call has its own points.
_INERT = "LOAD_", "PUSH_NULL", "PRECALL", "KW_NAMES", "BUILD_", "IS_OP", "COMPARE_OP", "TO_BOOL", "POP_JUMP_"


class Interrupter:
    """Calls handler before the n-th instruction or line of a job, as a signal would.

    It omits an instruction that follows an inert one on its line, because the state is the same.
    """

    def __init__(self, unit: str, n: int, handler: Callable[[], object]) -> None:
        self._unit, self._left, self._handler = unit, n, handler
        self._root: FrameType | None = None
        self._has_begun = self.has_fired = False
        self._inert_line: tuple[int, int] | None = None  # the frame's ID and line, after an inert instruction

    def __enter__(self) -> Interrupter:
        sys._getframe().f_trace_opcodes = True  # Python 3.12 requires one such frame in advance
        gc.disable()
        sys.settrace(self._trace)
        return self

    def __exit__(self, *_: object) -> None:
        sys.settrace(None)
        gc.enable()

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        is_root = frame.f_code in _JOB_CODES or frame.f_code is _loan.Loan.receive.__code__
        if event == "call":
            is_finalizer = frame.f_code.co_name == "__del__" or "weakref" in frame.f_code.co_filename
            is_callee = self._root and frame.f_back and frame.f_back.f_trace
            if is_finalizer or not (is_root or is_callee):  # a finalizer cannot raise
                return None
            self._has_begun = self._root is not None or frame.f_code not in _JOB_CODES
            self._root = self._root or frame
            frame.f_trace = self._trace  # since Python 3.13, the next line has no effect without it
            frame.f_trace_opcodes = self._unit == "opcode"
        elif event == "return" and frame is self._root:
            self._root = None
        elif event == self._unit and self._has_begun and not self._is_leaving(frame) and self._is_new(frame):
            self._left -= 1
            if self._left == 0:
                self.has_fired = True
                self._handler()
        return self._trace

    def _is_leaving(self, frame: FrameType) -> bool:
        """No try statement covers the return of a result to the application."""
        return frame is self._root and next_instruction(frame).startswith("RETURN")

    def _is_new(self, frame: FrameType) -> bool:
        line, previous = (id(frame), frame.f_lineno), self._inert_line
        self._inert_line = line if self._unit == "opcode" and next_instruction(frame).startswith(_INERT) else None
        return line != previous


def next_instruction(frame: FrameType) -> str:
    return opcode.opname[frame.f_code.co_code[frame.f_lasti]]


def wait_for_loan(client: lockd.Client | lockd.AsyncClient) -> _loan.Loan:
    end = time.monotonic() + TIMEOUT
    while not (loan := client._worker.current_loan()) or loan._pending or loan._inbox or loan._is_over:
        assert time.monotonic() < end, "the connection is not lent"
        time.sleep(0.0001)
    return loan


@unittest.skipUnless(_loan.is_supported(), "loans require epoll")
class LoanTest(ClientTest):
    def setUp(self) -> None:
        super().setUp()
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.enter = stack.enter_context
        self.enter(mock.patch.object(_loan, "_MAX_SKIPS", 0))
        self.held = self.client.lock(self.name + "/held")
        self.enter(contextlib.suppress(lockd.Lost))
        stack.callback(self.held.release)

    def count_wakeups(self, client: lockd.Client | lockd.AsyncClient, action: Callable[[], object]) -> int:
        """Count the actions that are posted to the engine, in a run that no timer disturbs."""
        with mock.patch.object(_loan, "MAX_WAIT", TIMEOUT), mock.patch("lockd._loan_reader.MAX_WAIT", TIMEOUT):
            for _ in range(100):
                loan = wait_for_loan(client)
                with mock.patch.object(Loop, "post", autospec=True, side_effect=Loop.post) as post:
                    action()
                if client._worker.current_loan() is loan:
                    break
        return post.call_count


class ThreadTest(LoanTest):
    def test_uncontended_calls_do_not_wake_the_engine(self) -> None:
        self.other.lock(self.name + "/busy")

        def call() -> None:
            with self.client.lock(self.name) as lock, self.client.lock(self.name + "/a", self.name + "/b", timeout=60):
                self.assertEqual(self.client.valid_tokens(self.name, [lock.token, 1]), [lock.token])
                self.assertEqual(self.client.holders(self.name)[0].token, lock.token)
            self.client.lock(self.name, shared=True, wait=60).release()
            self.client.lock(self.name, slots=2).release()
            self.assertRaises(lockd.NotAcquired, self.client.lock, self.name + "/busy", wait=0)

        self.assertEqual(self.count_wakeups(self.client, call), 0)

    def test_uncontended_async_calls_do_not_wake_the_engine(self) -> None:
        client = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.addCleanup(lambda: asyncio.run(client.aclose()))

        async def call() -> None:
            async with client.lock(self.name) as lock:
                self.assertTrue(await client.check_token(self.name, lock.token))

        with contextlib.closing(asyncio.new_event_loop()) as loop:
            loop.run_until_complete(call())
            self.assertEqual(self.count_wakeups(client, lambda: loop.run_until_complete(call())), 0)
        asyncio.run(call())  # the first loop has closed while it was watching the loan

    def test_adopted_request_is_sent_once(self) -> None:
        busy = self.other.lock(self.name)
        wait_for_loan(self.client)
        with mock.patch.object(Connection, "send", autospec=True, side_effect=Connection.send) as send:
            waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
            wait_until(lambda: count_waiters(self.name))
            busy.release()
            waiter.result(TIMEOUT)
        sent = [(call.args[0], call.args[1]) for call in send.call_args_list if call.args[1] == wire.ACQUIRE]
        self.assertEqual(len(sent), len(set(sent)))

    def test_call_follows_a_posted_release(self) -> None:
        lock = self.client.lock(self.name, slots=1, background_release=True)
        wait_for_loan(self.client)
        with mock.patch.object(Loop, "wake"):
            lock.release()
        self.assertEqual(self.client.holders(self.name), [])

    def test_client_uses_five_descriptors(self) -> None:
        gc.collect()
        before = len(os.listdir("/proc/self/fd"))
        self.other.lock(self.name).release()
        self.count_wakeups(self.other, lambda: self.other.get(self.name))
        extra = 0 if hasattr(os, "eventfd") else 1  # Python 3.9 wakes the engine through a pipe
        self.assertLessEqual(len(os.listdir("/proc/self/fd")) - before, 5 + extra)

    def test_loop_without_descriptors_is_collected_quietly(self) -> None:
        for name in "_new_poll", "_Pipe":
            with (
                mock.patch(f"lockd._native_loop.{name}", side_effect=OSError),
                mock.patch("sys.unraisablehook") as hook,
            ):
                self.assertRaises(OSError, self.other.get, self.name)
                gc.collect()
            hook.assert_not_called()

    def test_large_request(self) -> None:
        wait_for_loan(self.client)
        with self.client.lock(self.name, value=bytes(60_000)):
            self.assertEqual(self.client.holders(self.name)[0].value, bytes(60_000))

    def test_commands_outnumber_the_window(self) -> None:
        for _ in range(wire.WINDOW // 2 + 1):
            self.client.lock(self.name, wait=TIMEOUT).release()

    def test_grant_after_the_deadline_of_the_session_is_not_accepted(self) -> None:
        for number in itertools.count():  # until the engine does not wake first
            session = wait_for_loan(self.client)._session
            with mock.patch.object(session, "deadline", Deadline(wire.FOREVER, lockd.Lost())) as deadline:
                self.after_read(lambda: setattr(deadline, "until", 0))
                self.assertTrue(self.client.lock(f"{self.name}/{number}").held)
            if not deadline.until:
                return

    def test_grant_after_its_revocation_is_lost(self) -> None:
        session = wait_for_loan(self.client)._session
        session._revocations._highest_evicted = 2**63
        self.assertTrue(self.client.lock(self.name).wait_ended(TIMEOUT / 6))

    def after_read(self, action: Callable[[], object]) -> None:
        """Run action when a caller has next read from the connection."""
        io = wait_for_loan(self.client)._io

        def read(exchange: _loan.Exchange) -> None:
            del io.read
            action()
            io.read(exchange)

        vars(io)["read"] = read

    def test_handler_does_not_wait_for_the_call_that_it_interrupts(self) -> None:
        recall = _loan.Loan.recall
        self.enter(mock.patch.object(_loan.Loan, "recall", lambda loan, _: recall(loan, 10 * TIMEOUT)))
        transport = self.client._worker.engine.transport
        backoff = self.enter(mock.patch("lockd._transport.backoff", return_value=0))
        deprioritize = self.enter(mock.patch.object(transport._dialer, "deprioritize"))
        self.enter(mock.patch.object(transport, "confirm"))  # as if each call preceded the KeepAlive's response

        def read() -> None:
            self.client.get(self.name)

        def shut_down() -> None:
            self.client.shutdown(0)

        def interrupt(frame: FrameType, *_: object) -> None:
            if frame.f_code is _direct_io.DirectIO.read.__code__:
                sys.setprofile(None)
                handlers.pop(0)()

        self.held.release()
        handlers = [read, read, shut_down]
        while handlers:
            wait_for_loan(self.client)
            sys.setprofile(interrupt)
            with contextlib.suppress(lockd.Closed):
                read()
        self.assertEqual(backoff.mock_calls + deprioritize.mock_calls, [])

    def test_break_is_signaled_between_calls(self) -> None:
        self.client.lock(self.name).release()
        self.other.break_lock(self.name + "/held", self.held.token)
        self.assertTrue(self.held.wait_ended(TIMEOUT))

    def test_threads_exclude_each_other(self) -> None:
        inside = threading.Lock()

        def work(number: int) -> None:
            for turn in range(100):
                with self.client.lock(self.name if turn % 3 else f"{self.name}/{number}") as lock:
                    if lock.names == (self.name,):
                        self.assertTrue(inside.acquire(blocking=False))
                        time.sleep(0)
                        inside.release()

        with ThreadPoolExecutor() as pool:
            list(pool.map(work, range(3)))
        self.assertEqual([lock.name for lock in self.other.list(self.name)], [self.name + "/held"])

    def test_forked_child_does_not_use_the_loan(self) -> None:
        worker = self.client._worker
        wait_for_loan(self.client)
        with mock.patch.object(worker._runner, "_pid", os.getpid() + 1):
            self.assertIsNone(worker.current_loan())

    def test_blocked_event_loop_does_not_stop_the_engine(self) -> None:
        client = lockd.AsyncClient()
        client._workers = self.client._workers

        async def run() -> None:
            wait_for_loan(client)
            request = asyncio.ensure_future(client.lock(self.name))
            await asyncio.sleep(0)  # the request is sent
            self.other.break_lock(self.name + "/held", self.held.token)
            self.assertTrue(self.held.wait_ended(TIMEOUT))
            await (await request).release()

        asyncio.run(run())


class InterruptionTest(LoanTest):
    """Interrupts an acquisition and a release at every point."""

    def setUp(self) -> None:
        super().setUp()
        recall, disconnect = _loan.Loan.recall, self.client._worker.engine.transport._handle_disconnect
        # The engine must never wait for this timeout.
        self.enter(mock.patch.object(_loan.Loan, "recall", lambda loan, _: recall(loan, 10 * TIMEOUT)))
        self.errors = self.enter(mock.patch("lockd._worker.log.error"))
        self.causes: set[str] = set()

        def record_cause(conn: Connection, error: Exception) -> None:
            self.causes.add(str(error))
            disconnect(conn, error)

        self.enter(mock.patch.object(self.client._worker.engine.transport, "_handle_disconnect", record_cause))

    def every_point(self, unit: str, handler: Callable[[], object]) -> Iterator[Interrupter]:
        misses = 0  # a call takes fewer steps if the engine wakes first
        for n in itertools.count(1):
            interrupter = Interrupter(unit, n, handler)
            yield interrupter
            self.assert_consistent(n)
            misses = 0 if interrupter.has_fired else misses + 1
            if misses == 20:
                self.assertGreater(n, 200)
                return

    def assert_consistent(self, n: int) -> None:
        async def leftovers(engine: Engine) -> list[object]:
            await asyncio.sleep(0)  # a cancellation takes one step
            await engine.background.join()
            session = engine.current_session
            assert session
            assert session.window.is_idle()
            return [*session.grants - {self.held._grant}, *session.commands, *engine.acquisitions]

        self.assertEqual(Job(self.client._worker, leftovers).result(), [], n)
        self.assertEqual(self.client.holders(self.name), [], n)
        self.assertTrue(self.held.held, n)
        self.assertEqual(self.errors.mock_calls, [], n)
        # A node closes the connection after a torn frame.
        self.assertLessEqual(self.causes, {_loan._BLOCKED}, n)

    def test_exception_in_an_acquisition(self) -> None:
        for error, unit in (KeyboardInterrupt, "opcode"), (TimeoutError, "line"):
            for interrupter in self.every_point(unit, mock.Mock(side_effect=error)):
                wait_for_loan(self.client)
                lock = None
                with contextlib.suppress(error), interrupter:
                    lock = self.client.lock(self.name)
                self.assertEqual(lock is None, interrupter.has_fired)
                if lock:
                    lock.release()
        self.assertTrue(self.other.check_token(self.name + "/held", self.held.token))

    def test_exception_after_a_system_call_keeps_the_connection(self) -> None:
        method: str

        def interrupt(frame: FrameType, event: str, _: object) -> None:
            if event == "c_return" and frame.f_code.co_name == method and frame.f_globals is vars(_direct_io):
                raise KeyboardInterrupt

        for method in "write", "read":
            with self.subTest(method), self.assertRaises(KeyboardInterrupt):
                while True:
                    wait_for_loan(self.client)
                    sys.setprofile(interrupt)
                    self.client.lock(self.name).release()
            self.assert_consistent(0)
        self.assertEqual(self.causes, set())

    def test_exception_in_a_release(self) -> None:
        for interrupter in self.every_point("opcode", mock.Mock(side_effect=KeyboardInterrupt)):
            lock = self.client.lock(self.name)
            wait_for_loan(self.client)
            with contextlib.suppress(KeyboardInterrupt), interrupter:
                lock.release()

    def test_handler_that_waits_for_the_engine(self) -> None:
        def handler() -> None:
            self.client.lock(self.name + "/handler").release()
            Job(self.client._worker, lambda _: asyncio.sleep(0)).result()

        for interrupter in self.every_point("line", handler):
            wait_for_loan(self.client)
            with interrupter, self.client.lock(self.name) as lock:
                sys.settrace(None)
                self.assertTrue(self.client.check_token(self.name, lock.token))
                wait_for_loan(self.client)
                sys.settrace(interrupter._trace)

    def test_exception_in_an_event_loop(self) -> None:
        client = lockd.AsyncClient()
        client._workers = self.client._workers

        async def pair() -> None:
            await (await client.lock(self.name)).release()

        def skip_delays(*_: object) -> None:
            """Run the timers of an interrupted reader at once."""
            while loan.reader and (reader := loan.reader()):
                reader._timer.cancel()
                reader._check()

        for interrupter in self.every_point("line", mock.Mock(side_effect=TimeoutError)):
            with contextlib.closing(asyncio.new_event_loop()) as loop:
                loan = wait_for_loan(client)
                loop.set_exception_handler(skip_delays)
                with contextlib.suppress(TimeoutError), interrupter:
                    loop.run_until_complete(pair())
