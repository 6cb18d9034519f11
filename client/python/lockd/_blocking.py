"""The client for blocking code."""

from __future__ import annotations

import concurrent.futures
import contextlib
import threading
import weakref
from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Generic, TypeVar

from ._base import BaseClient, BaseLease, BaseLock, LockOptions
from ._views import Event, Holder, TokenCheck
from ._watch import Feed
from ._worker import Job
from .errors import Broken, Error, Lost

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")


class Lock(BaseLock):
    """A held lock. The end of a with block releases it, and raises Lost if it was lost before."""

    def __enter__(self) -> Self:
        if error := self._grant.error():
            self.__exit__(None, error, None)
            raise error
        return self

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        with self._leaving(raised):
            self.release()

    def release(self) -> None:
        """Ends the hold. Raises Lost if it was lost before. A second call does nothing."""
        with self._releasing() as job:
            if job:
                job.result()

    def set_value(self, value: str | bytes) -> None:
        """Replaces what others see when they look at the lock."""
        self._set_value(value).result()

    def wait_ended(self, timeout: float | None = None) -> bool:
        """Waits until the hold is lost or released, at most for the timeout. Returns whether it is."""
        if self.held:
            concurrent.futures.wait([self._watch_end()], timeout)
        return not self.held

    def on_lost(self, callback: Callable[[Lost], object]) -> None:
        """Calls back in a new thread when the hold is lost, or at once if it is."""

        def ended(_: object) -> None:
            if lost := self.lost:
                _in_thread(callback, lost)

        if self.held:
            self._watch_end().add_done_callback(ended)
        else:
            ended(None)

    def on_breaking(self, callback: Callable[[Broken], object]) -> None:
        """Calls back in a new thread when an operator breaks the hold, so that the work can end within the grace."""
        if not self._grant.inherited:
            self._grant.breaking.add_done_callback(lambda breaking: _in_thread(callback, breaking.result()))


class LeasedLock(Lock, BaseLease):
    """A lock that is held for a time, and outlives its process. Nothing renews it but renew."""

    def renew(self, ttl: float) -> None:
        """Makes it last for ttl seconds from now, and never shortens it. Raises Lost or NotHeld if it is over."""
        self._renew(ttl).result()


class Watch(Generic[T]):
    """An iterator over changes, for one reader. It is in force once it is entered by with, or first read."""

    def __init__(self, feed: Feed[T]) -> None:
        self._feed = feed
        weakref.finalize(self, feed.close)

    def __enter__(self) -> Self:
        self._feed.begin().result()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while not self._feed.closed:
            if self._feed.items:
                return self._feed.items.popleft()
            self._feed.fill().result()
        raise StopIteration

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._feed.close()


class Client(BaseClient):
    """A client of one cluster. Its methods block, and many threads may call them at once."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Frees all locks but leases, and ends all waits and watches. It waits for the cluster, at most for the timeout."""
        self._worker.close().result()

    def lock(self, *names: str, **options: Unpack[LockOptions]) -> Lock:
        """Waits until it holds all of the names, under one token. It holds none of them while it waits."""
        with self._acquiring(names, options) as job:
            grant = job.result()
        return Lock(self._worker, grant)

    def lease(self, *names: str, ttl: float, **options: Unpack[LockOptions]) -> LeasedLock:
        """Is like lock, but the hold lasts for ttl seconds, whatever becomes of this process."""
        with self._acquiring(names, options, ttl) as job:
            grant = job.result()
        return LeasedLock(self._worker, grant)

    def renew_lease(self, ref: str, ttl: float) -> LeasedLock:
        """Renews a lease by its reference, and returns it."""
        return LeasedLock(self._worker, self._renew_lease(ref, ttl).result())

    def take_lease(self, ref: str, ttl: float) -> LeasedLock:
        """Takes a lease over, with a new token and a new reference."""
        return LeasedLock(self._worker, self._take_lease(ref, ttl).result())

    def release_lease(self, ref: str) -> None:
        """Ends a lease by its reference. Raises NotHeld if it is gone."""
        self._release_lease(ref).result()

    def campaign(self, name: str, value: str | bytes = b"") -> Generator[Lock, None, None]:
        """Yields a lock each time this client is elected. It resigns when the body of the loop ends."""
        while True:
            term = self.lock(name, value=value)
            try:
                yield term
            finally:
                with contextlib.suppress(Error):
                    term.release()

    def leader(self, name: str) -> Holder | None:
        """Returns who leads an election."""
        return Job.limited(self._worker, lambda engine: engine.leader(name)).result()

    def holders(self, name: str) -> list[Holder]:
        """Returns who holds a lock, at most 1,000 of them."""
        return Job.limited(self._worker, lambda engine: engine.holders(name)).result()

    def check_token(self, name: str, token: int) -> TokenCheck:
        """Asks the cluster whether a living holder has the token."""
        return Job.limited(self._worker, lambda engine: engine.check((name, token))).result()[0]

    def watch(self, name: str, *, prefix: bool = False, current: bool = False, after: str | None = None) -> Watch[Event]:
        """Yields each event of a lock, or of all with a prefix. It begins now, with the current state, or after a revision."""
        return Watch(self._watch(name, prefix, current, after))

    def observe(self, name: str) -> Watch[Holder | None]:
        """Yields who leads an election, and then each change of leader or value."""
        return Watch(self._observe(name))


def _in_thread(callback: Callable[[T], object], argument: T) -> None:
    threading.Thread(target=callback, args=(argument,), name="lockd callback", daemon=True).start()
