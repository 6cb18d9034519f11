"""Driver that runs the shared client scenarios against the blocking Client under gevent.

It replaces the AsyncClient of driver.py with an adapter that makes the calls of each task in a
greenlet of its own.
"""

from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import asyncio
import importlib
import sys
import types
import weakref
from collections.abc import AsyncIterator, Callable, Generator, Iterable
from typing import Any

import gevent
import gevent.queue
from gevent.fileobject import FileObjectPosix

import lockd

# The greenlet of each task, and the queue of its calls.
GREENLETS: weakref.WeakKeyDictionary[object, tuple[Any, Any]] = weakref.WeakKeyDictionary()


def serve(calls: Iterable[Callable[[], None]]) -> None:
    """Run the calls of a queue until the next StopIteration."""
    for action in calls:
        action()


def greenlet_of_task() -> tuple[Any, Any]:
    task = asyncio.current_task()
    assert task
    if task not in GREENLETS:
        calls = gevent.queue.Queue()
        GREENLETS[task] = gevent.spawn(serve, calls), calls
        task.add_done_callback(lambda _: calls.put(StopIteration))
    return GREENLETS[task]


async def call(function: Callable[..., Any], *args: object, opens_block: bool = False, **kwargs: object) -> Any:
    """Call a blocking function in the task's greenlet. Cancellation kills the call.

    A block encloses only the calls under the frame that has entered it. If the function opens a
    block, that frame therefore serves the task's later calls.
    """
    loop, finished, (greenlet, calls) = asyncio.get_running_loop(), asyncio.Event(), greenlet_of_task()
    results: list[Any] = []

    def run() -> None:
        try:
            results.append(function(*args, **kwargs))
        except BaseException as error:
            results.append(error)
        loop.call_soon_threadsafe(finished.set)
        if opens_block and not isinstance(results[0], BaseException):
            serve(calls)

    calls.put(run)
    try:
        await finished.wait()
    except asyncio.CancelledError:
        gevent.get_hub().loop.run_callback(lambda: results or greenlet.throw())
        await finished.wait()
        if isinstance(results[0], gevent.GreenletExit):
            raise
    if isinstance(result := results[0], BaseException):
        raise result
    return (
        Lease(result)
        if isinstance(result, lockd.LeasedLock)
        else Lock(result)
        if isinstance(result, lockd.Lock)
        else result
    )


class Adapter:
    """Turns the methods of an object into coroutine functions."""

    def __init__(self, target: Any) -> None:
        self.target = target

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.target, name)
        return (lambda *args, **kwargs: call(value, *args, **kwargs)) if callable(value) else value


class Lock(Adapter):
    def progress(self) -> None:
        self.target.progress()

    def on_lost(self, callback: Callable[[lockd.Lost], object]) -> None:
        self.target.on_lost(blocking_callback(callback))

    def on_breaking(self, callback: Callable[[lockd.Broken], object]) -> None:
        self.target.on_breaking(blocking_callback(callback))

    async def wait_ended(self) -> None:
        """Wait like a task that its deadline cancels."""
        while not await call(self.target.wait_ended, self.target.time_left):
            self.target.check()

    async def __aexit__(self, *error: object) -> None:
        await call(self.target.__exit__, *error)


class Lease(Lock):
    pass


class Items(Adapter):
    """Adapts a watch, a campaign or a listing."""

    async def __aenter__(self) -> Items:
        await call(self.target.__enter__)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> AsyncIterator[Any]:
        return self

    async def __anext__(self) -> Any:
        if (item := await call(next, self.target, self)) is self:
            raise StopAsyncIteration
        return item

    async def aclose(self) -> None:
        await call(self.target.close)


class PendingLock(Adapter):
    """Adapts a function that acquires a lock."""

    def __await__(self) -> Generator[Any, None, Any]:
        return call(self.target).__await__()

    async def __aenter__(self) -> Any:
        self.lock = await self
        return await call(self.lock.target.__enter__, opens_block=True)

    async def __aexit__(self, *error: object) -> None:
        _, calls = greenlet_of_task()
        calls.put(StopIteration)
        await self.lock.__aexit__(*error)


class Client(Adapter):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(lockd.Client(*args, **kwargs))

    def __getattr__(self, name: str) -> Any:
        if name in ("watch", "observe", "campaign", "list"):
            return lambda *args, **kwargs: Items(getattr(self.target, name)(*args, **kwargs))
        return super().__getattr__("close" if name == "aclose" else name)

    def lock(self, *names: str, **options: Any) -> PendingLock:
        return PendingLock(lambda: self.target.lock(*names, **blocking_options(options)))

    async def lead(self, name: str, function: Callable[..., object], **options: Any) -> None:
        await call(self.target.lead, name, blocking_callback(function), **options)

    async def run_shards(self, pool: str, function: Callable[..., object], **options: Any) -> None:
        await call(self.target.run_shards, pool, blocking_callback(function), **options)

    async def lease(self, *names: str, **options: Any) -> Any:
        return await call(self.target.lease, *names, **blocking_options(options))


def blocking_options(options: dict[str, Any]) -> dict[str, Any]:
    if parent := options.get("parent"):
        options["parent"] = parent.target
    if prepare := options.get("prepare"):
        options["prepare"] = blocking_callback(prepare)
    return options


def blocking_callback(callback: Callable[..., object]) -> Callable[..., None]:
    """Return a function that calls callback and waits for its coroutine, if it has one."""
    loop = asyncio.get_running_loop()

    def run(*args: object) -> None:
        if asyncio.iscoroutine(result := callback(*args)):
            asyncio.run_coroutine_threadsafe(result, loop).result()

    return run


vars(lockd).update(AsyncClient=Client, AsyncLeasedLock=Lease)
vars(sys)["stdin"] = types.SimpleNamespace(buffer=FileObjectPosix(0, "rb"))
importlib.import_module("tests.driver")
