"""The thread in which a client's Engine runs. An application that blocks, or blocks its own event loop, does not stop it."""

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
from ._engine import CLOSED, Engine
from .errors import Closed

T = TypeVar("T")

_running: set[Worker] = set()
_inherited: list[Worker] = []  # from the parent of a fork; kept, so that nothing of them is finalized


class _Loop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:
        """Resolves without the loop's thread pool, which takes no work once the main thread has ended."""
        found: Future[Any] = Future()

        def resolve() -> None:
            try:
                found.set_result(socket.getaddrinfo(host, port, **options))
            except Exception as error:
                found.set_exception(error)

        try:
            threading.Thread(target=resolve, name="lockd resolver", daemon=True).start()
        except RuntimeError:  # some versions of Python start no thread by then
            resolve()
        await completion(found)
        return found.result()


class Worker:
    def __init__(self, config: Config) -> None:
        self.engine = Engine(config)
        self._pid = os.getpid()
        self._stopped: Future[None] = Future()
        self._mutex = threading.RLock()  # guards the two below
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False

    @property
    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def soon(self, action: Callable[[], object]) -> None:
        """Runs the action in the thread, with the caller's context variables. The first call starts the thread."""
        if self.inherited:
            raise Closed("this belongs to the process that this one was forked from")
        with self._mutex:
            if self._closed:
                raise Closed(CLOSED)
            if not self._loop:
                # Not epoll: the child of a fork would share it, and could change what the parent listens to.
                self._loop = _Loop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
                _running.add(self)
                threading.Thread(target=self._run, args=(self._loop,), name="lockd", daemon=True).start()
            self._loop.call_soon_threadsafe(action)

    def close(self) -> Future[None]:
        """Begins to close, and returns a future for the end of that."""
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
            for link in list(self.engine.directory.links):
                link.close()
            loop.run_until_complete(asyncio.sleep(0))  # the sockets close in the next turn
            loop.close()
        finally:
            _running.discard(self)
            self._stopped.set_result(None)


class Job(Generic[T]):
    """An operation of the Engine, for which one caller waits: by result, or by async_result.

    A caller who is interrupted cancels it. If it has succeeded by then, undo gets the result.
    """

    def __init__(self, worker: Worker, work: Callable[[Engine], Awaitable[T]], undo: Callable[[T], None] | None = None) -> None:
        self._worker, self._work, self._undo = worker, work, undo
        self._future: Future[T] = Future()
        self._task: asyncio.Task[None] | None = None

    @classmethod
    def limited(cls, worker: Worker, work: Callable[[Engine], Awaitable[T]], undo: Callable[[T], None] | None = None) -> Job[T]:
        """Returns a job that raises Unavailable after the client's timeout."""

        async def limited_work(engine: Engine) -> T:
            with engine.limit():
                return await work(engine)

        return cls(worker, limited_work, undo)

    def result(self) -> T:
        try:
            self._worker.soon(self._start)
            while not self._future.done():
                wait([self._future], timeout=1)  # a wait without a limit can miss Ctrl-C
            return self._future.result()
        except BaseException:
            self._give_up()
            raise

    async def async_result(self) -> T:
        try:
            self._worker.soon(self._start)
            await completion(self._future)
            return self._future.result()
        except BaseException:
            self._give_up()
            raise

    def _start(self) -> None:
        self._task = self._worker.engine.calls.start(self._run())
        self._task.add_done_callback(self._ended)

    async def _run(self) -> None:
        try:
            self._future.set_result(await self._work(self._worker.engine))
        except Exception as error:
            self._future.set_exception(error)

    def _ended(self, _: object) -> None:
        if not self._future.done():
            self._future.set_exception(Closed(CLOSED))

    def _give_up(self) -> None:
        with contextlib.suppress(Closed):
            # One turn later the task has begun. A release must, so that it can go on in the background.
            self._worker.soon(lambda: asyncio.get_running_loop().call_soon(self._cancel))

    def _cancel(self) -> None:
        if self._task and not self._task.cancel() and self._undo and self._future.done() and not self._future.exception():
            self._undo(self._future.result())


def notify(future: Future[T], action: Callable[[], object]) -> None:
    """Runs the action in the caller's event loop when the future is done."""
    loop = asyncio.get_running_loop()

    def done(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(action)

    future.add_done_callback(done)


async def completion(future: Future[T]) -> None:
    done = asyncio.Event()
    notify(future, done.set)
    await done.wait()


def _after_fork() -> None:
    while _running:
        worker = _running.pop()
        worker.engine.directory.detach()
        _inherited.append(worker)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
