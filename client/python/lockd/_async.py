"""The client for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import weakref
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ._base import BaseClient, BaseLease, BaseLock, LockOptions
from ._grant import Grant
from ._tasks import current_task
from ._views import Event, Holder, TokenCheck
from ._watch import Feed
from ._worker import Job, Worker, completion, notify
from .errors import Broken, Error, Lost

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")
L = TypeVar("L", bound="AsyncLock")


class AsyncLock(BaseLock):
    """A held lock. If it is lost, the body of its async with block is cancelled, and the block raises Lost."""

    def __init__(self, worker: Worker, grant: Grant) -> None:
        super().__init__(worker, grant)
        self._body: asyncio.Task[Any] | None = None
        self._interrupted = False
        self._earlier_cancels = 0
        self._ended: asyncio.Event | None = None

    async def __aenter__(self) -> Self:
        if self._body:
            raise RuntimeError("the lock is in an async with block already")
        if error := self._grant.error():
            await self.__aexit__(None, error, None)
            raise error
        self._body = current_task()
        if sys.version_info >= (3, 11):
            self._earlier_cancels = self._body.cancelling()
        self.on_lost(self._interrupt)
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        body, self._body = self._body, None
        cancelled_by_loss = self._interrupted
        if sys.version_info >= (3, 11) and body and self._interrupted:
            cancelled_by_loss = body.uncancel() <= self._earlier_cancels
        with self._leaving(raised):
            await self.release()
        if cancelled_by_loss and isinstance(raised, asyncio.CancelledError):
            self.check()

    def _interrupt(self, _: Lost) -> None:
        if self._body:
            self._interrupted = self._body.cancel()

    async def release(self) -> None:
        """See Lock.release. The release goes on if the caller is cancelled."""
        with self._releasing() as job:
            if job:
                await job.async_result()

    async def set_value(self, value: str | bytes) -> None:
        """Replaces what others see when they look at the lock."""
        await self._set_value(value).async_result()

    async def wait_ended(self) -> None:
        """Waits until the hold is lost or released."""
        if not self.held:
            return
        if not self._ended:
            self._ended = asyncio.Event()
            notify(self._watch_end(), self._ended.set)
        await self._ended.wait()

    def on_lost(self, callback: Callable[[Lost], object]) -> None:
        """Calls back in the running event loop when the hold is lost, or soon if it is."""
        if lost := self.lost:
            asyncio.get_running_loop().call_soon(callback, lost)
        else:
            notify(self._watch_end(), lambda: self.lost and callback(self.lost))

    def on_breaking(self, callback: Callable[[Broken], object]) -> None:
        """Calls back in the running event loop when an operator breaks the hold, so that the work can end within the grace."""
        if not self._grant.inherited:
            notify(self._grant.breaking, lambda: callback(self._grant.breaking.result()))


class AsyncLeasedLock(AsyncLock, BaseLease):
    """A lock that is held for a time, and outlives its process. Nothing renews it but renew."""

    async def renew(self, ttl: float) -> None:
        """Makes it last for ttl seconds from now, and never shortens it. Raises Lost or NotHeld if it is over."""
        await self._renew(ttl).async_result()


class Acquiring(Coroutine[Any, Any, L]):
    """A coroutine that returns a lock, and that async with accepts too."""

    def __init__(self, work: Coroutine[Any, Any, L]) -> None:
        self._work = work

    def __await__(self) -> Generator[Any, None, L]:
        return self._work.__await__()

    def send(self, value: Any) -> Any:
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    async def __aenter__(self) -> L:
        self._lock = await self._work
        return await self._lock.__aenter__()

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        await self._lock.__aexit__(kind, raised, traceback)


class AsyncWatch(Generic[T]):
    """An async iterator over changes. It is in force once it is entered by async with, or first read."""

    def __init__(self, feed: Feed[T]) -> None:
        self._feed = feed
        weakref.finalize(self, feed.close)

    async def __aenter__(self) -> Self:
        await self._feed.begin().async_result()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._feed.closed:
            if self._feed.items:
                return self._feed.items.popleft()
            await self._feed.fill().async_result()
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._feed.close()


class AsyncClient(BaseClient):
    """A client of one cluster, for asyncio. A request for a lock that is cancelled leaves nothing behind."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Frees all locks but leases, and ends all waits and watches. It waits for the cluster, at most for the timeout."""
        await completion(self._worker.close())

    def lock(self, *names: str, **options: Unpack[LockOptions]) -> Acquiring[AsyncLock]:
        """Waits until it holds all of the names, under one token. Use it with async with, or await it."""
        return Acquiring(self._acquire(AsyncLock, names, options, None))

    def lease(self, *names: str, ttl: float, **options: Unpack[LockOptions]) -> Acquiring[AsyncLeasedLock]:
        """Is like lock, but the hold lasts for ttl seconds, whatever becomes of this process."""
        return Acquiring(self._acquire(AsyncLeasedLock, names, options, ttl))

    def renew_lease(self, ref: str, ttl: float) -> Acquiring[AsyncLeasedLock]:
        """Renews a lease by its reference, and returns it."""
        return Acquiring(self._leased(self._renew_lease(ref, ttl)))

    def take_lease(self, ref: str, ttl: float) -> Acquiring[AsyncLeasedLock]:
        """Takes a lease over, with a new token and a new reference."""
        return Acquiring(self._leased(self._take_lease(ref, ttl)))

    async def release_lease(self, ref: str) -> None:
        """Ends a lease by its reference. Raises NotHeld if it is gone."""
        await self._release_lease(ref).async_result()

    async def campaign(self, name: str, value: str | bytes = b"") -> AsyncGenerator[AsyncLock, None]:
        """Yields a lock each time this client is elected. Enter it by async with, so that its loss cancels the work."""
        while True:
            term = await self.lock(name, value=value)
            try:
                yield term
            finally:
                with contextlib.suppress(Error):
                    await term.release()

    async def leader(self, name: str) -> Holder | None:
        """Returns who leads an election."""
        return await Job.limited(self._worker, lambda engine: engine.leader(name)).async_result()

    async def holders(self, name: str) -> list[Holder]:
        """Returns who holds a lock, at most 1,000 of them."""
        return await Job.limited(self._worker, lambda engine: engine.holders(name)).async_result()

    async def check_token(self, name: str, token: int) -> TokenCheck:
        """Asks the cluster whether a living holder has the token."""
        return (await Job.limited(self._worker, lambda engine: engine.check((name, token))).async_result())[0]

    def watch(self, name: str, *, prefix: bool = False, current: bool = False, after: str | None = None) -> AsyncWatch[Event]:
        """Yields each event of a lock, or of all with a prefix. It begins now, with the current state, or after a revision."""
        return AsyncWatch(self._watch(name, prefix, current, after))

    def observe(self, name: str) -> AsyncWatch[Holder | None]:
        """Yields who leads an election, and then each change of leader or value."""
        return AsyncWatch(self._observe(name))

    async def _acquire(self, kind: type[L], names: tuple[str, ...], options: LockOptions, ttl: float | None) -> L:
        with self._acquiring(names, options, ttl) as job:
            grant = await job.async_result()
        return kind(self._worker, grant)

    async def _leased(self, job: Job[Grant]) -> AsyncLeasedLock:
        return AsyncLeasedLock(self._worker, await job.async_result())
