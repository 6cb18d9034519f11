"""The background thread that runs a client's Engine.

The thread keeps sessions alive even if the application blocks its own thread or event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import selectors
import socket
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, wait
from typing import Any, Generic, TypeVar

from ._config import Config
from ._engine import CLOSED_MESSAGE, Engine
from .errors import Closed

T = TypeVar("T")

_running: set[Worker] = set()
# Workers inherited through a fork. They stay referenced so that their finalizers never run.
_inherited: list[Worker] = []


class _Loop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:
        """Resolve a name without the default executor, which stops when the main thread exits."""
        future: Future[Any] = Future()

        def resolve() -> None:
            try:
                future.set_result(socket.getaddrinfo(host, port, **options))
            except Exception as error:
                future.set_exception(error)

        try:
            threading.Thread(target=resolve, name="lockd resolver", daemon=True).start()
        except RuntimeError:  # some Python versions cannot start threads during shutdown
            resolve()
        await wait_for_future(future)
        return future.result()


class Worker:
    """Runs an Engine in an event loop on a dedicated thread."""

    def __init__(self, config: Config) -> None:
        self.engine = Engine(config)
        self._pid = os.getpid()
        self._stopped: Future[None] = Future()
        self._mutex = threading.RLock()  # guards _loop and _closed
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False

    @property
    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def call_soon(self, action: Callable[[], object]) -> None:
        """Schedule action on the worker thread, with the caller's context variables.

        The first call starts the thread.
        """
        if self.inherited:
            raise Closed("the object belongs to the parent of this forked process")
        with self._mutex:
            if self._closed:
                raise Closed(CLOSED_MESSAGE)
            if not self._loop:
                # Avoid epoll. A forked child would share the epoll instance and could modify the
                # parent's registrations.
                self._loop = _Loop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
                _running.add(self)
                threading.Thread(target=self._run, args=(self._loop,), name="lockd", daemon=True).start()
            self._loop.call_soon_threadsafe(action)

    def close(self) -> Future[None]:
        """Start shutting down, and return a future that completes when the thread has stopped."""
        with self._mutex:
            closed, self._closed = self._closed, True
            if not closed and self._loop:
                self._loop.call_soon_threadsafe(self._loop.stop)
            elif not closed:
                self._stopped.set_result(None)
        return self._stopped

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            loop.run_forever()
            loop.run_until_complete(self.engine.close())
            while tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks, timeout=0.1))
            for conn in list(self.engine.dialer.connections):
                conn.close()
            # Run one more iteration, in which the sockets are closed.
            loop.run_until_complete(asyncio.sleep(0))
            loop.close()
        finally:
            _running.discard(self)
            self._stopped.set_result(None)


class Job(Generic[T]):
    """An Engine operation that one caller waits for with result() or async_result().

    The job is canceled if the caller is interrupted. If the operation has already succeeded by
    then, its result is passed to undo.
    """

    def __init__(
        self, worker: Worker, work: Callable[[Engine], Awaitable[T]], undo: Callable[[T], None] | None = None
    ) -> None:
        self._worker, self._work, self._undo = worker, work, undo
        self._future: Future[T] = Future()
        self._task: asyncio.Task[None] | None = None

    @classmethod
    def with_timeout(
        cls, worker: Worker, work: Callable[[Engine], Awaitable[T]], undo: Callable[[T], None] | None = None
    ) -> Job[T]:
        """Return a job that raises Unavailable after the client's timeout."""

        async def run_with_timeout(engine: Engine) -> T:
            with engine.timeout_scope():
                return await work(engine)

        return cls(worker, run_with_timeout, undo)

    def result(self) -> T:
        try:
            self._worker.call_soon(self._start)
            while not self._future.done():
                wait([self._future], timeout=1)  # an unbounded wait can miss Ctrl-C
            return self._future.result()
        except BaseException:
            self._abandon()
            raise

    async def async_result(self) -> T:
        try:
            self._worker.call_soon(self._start)
            await wait_for_future(self._future)
            return self._future.result()
        except BaseException:
            self._abandon()
            raise

    def _start(self) -> None:
        self._task = self._worker.engine.calls.start(self._run())
        self._task.add_done_callback(self._on_done)

    async def _run(self) -> None:
        try:
            self._future.set_result(await self._work(self._worker.engine))
        except Exception as error:
            self._future.set_exception(error)

    def _on_done(self, _: object) -> None:
        if not self._future.done():
            self._future.set_exception(Closed(CLOSED_MESSAGE))

    def _abandon(self) -> None:
        with contextlib.suppress(Closed):
            # Defer the cancellation by one loop iteration so that the task starts first. A release
            # that is canceled before it starts would not continue in the background.
            self._worker.call_soon(lambda: asyncio.get_running_loop().call_soon(self._cancel))

    def _cancel(self) -> None:
        if (
            self._task
            and not self._task.cancel()
            and self._undo
            and self._future.done()
            and not self._future.exception()
        ):
            self._undo(self._future.result())


def call_when_done(future: Future[T], action: Callable[[], object]) -> None:
    """Run action in the caller's event loop when the future completes."""
    loop = asyncio.get_running_loop()

    def done(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(action)

    future.add_done_callback(done)


async def wait_for_future(future: Future[T]) -> None:
    done = asyncio.Event()
    call_when_done(future, done.set)
    await done.wait()


def _after_fork() -> None:
    while _running:
        worker = _running.pop()
        worker.engine.dialer.detach()
        _inherited.append(worker)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
