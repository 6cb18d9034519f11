"""The blocking client."""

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
    """A held lock that can be used as a context manager.

    Leaving a with block releases the lock, and raises Lost if the lock was lost in the meantime.
    """

    def __enter__(self) -> Self:
        if error := self._grant.error():
            self.__exit__(None, error, None)
            raise error
        return self

    def __exit__(self, exc_type: object, exc: BaseException | None, traceback: object) -> None:
        with self._handle_release_errors(exc):
            self.release()

    def release(self) -> None:
        """Release the lock. Raises Lost if it was already lost. Later calls do nothing."""
        with self._release_job() as job:
            if job:
                job.result()

    def set_value(self, value: str | bytes) -> None:
        """Replace the value that other clients can read from the lock."""
        self._set_value(value).result()

    def wait_ended(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released. Return False if the timeout expires first."""
        if self.held:
            concurrent.futures.wait([self._end_future()], timeout)
        return not self.held

    def on_lost(self, callback: Callable[[Lost], object]) -> None:
        """Run callback in a new thread when the lock is lost, or immediately if it already is."""

        def on_end(_: object) -> None:
            if lost := self.lost:
                _run_in_thread(callback, lost)

        if self.held:
            self._end_future().add_done_callback(on_end)
        else:
            on_end(None)

    def on_breaking(self, callback: Callable[[Broken], object]) -> None:
        """Run callback in a new thread when an operator breaks the lock.

        The callback runs at the start of the grace period, so the holder can finish its work.
        """
        if not self._grant.inherited:
            self._grant.breaking.add_done_callback(lambda breaking: _run_in_thread(callback, breaking.result()))


class LeasedLock(Lock, BaseLease):
    """A lock with its own TTL that outlives the process. It is not renewed automatically."""

    def renew(self, ttl: float) -> None:
        """Extend the lease to ttl seconds from now. A renewal never shortens a lease.

        Raises Lost or NotHeld if the lease has ended.
        """
        self._renew(ttl).result()


class Watch(Generic[T]):
    """An iterator over lock changes. Only one thread may read from it.

    The watch starts when its with block is entered or the first item is requested.
    """

    def __init__(self, feed: Feed[T]) -> None:
        self._feed = feed
        weakref.finalize(self, feed.close)

    def __enter__(self) -> Self:
        self._feed.start().result()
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
        """Stop the watch and end the iteration. This method can be called from any thread."""
        self._feed.close()


class Client(BaseClient):
    """A blocking client for a lockd cluster. It is thread-safe."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Release all locks except leases, and stop all pending requests and watches.

        Waits up to the client's timeout for the cluster to respond.
        """
        self._worker.close().result()

    def lock(self, *names: str, **options: Unpack[LockOptions]) -> Lock:
        """Acquire all the named locks atomically, with a single fencing token.

        None of the locks is held while the request waits.
        """
        with self._acquire_job(names, options) as job:
            grant = job.result()
        return Lock(self._worker, grant)

    def lease(self, *names: str, ttl: float, **options: Unpack[LockOptions]) -> LeasedLock:
        """Acquire a lease, which lasts for ttl seconds even if this process exits.

        The options are the same as for lock().
        """
        with self._acquire_job(names, options, ttl) as job:
            grant = job.result()
        return LeasedLock(self._worker, grant)

    def renew_lease(self, ref: str, ttl: float) -> LeasedLock:
        """Renew the lease identified by ref and return it."""
        return LeasedLock(self._worker, self._renew_lease(ref, ttl).result())

    def take_lease(self, ref: str, ttl: float) -> LeasedLock:
        """Take over the lease identified by ref. The new lease has a new token and reference."""
        return LeasedLock(self._worker, self._take_lease(ref, ttl).result())

    def release_lease(self, ref: str) -> None:
        """Release the lease identified by ref. Raises NotHeld if the lease has ended."""
        self._release_lease(ref).result()

    def campaign(self, name: str, value: str | bytes = b"") -> Generator[Lock, None, None]:
        """Run for election, and yield a lock each time this client becomes the leader.

        The client resigns at the end of each loop iteration.
        """
        while True:
            lock = self.lock(name, value=value)
            try:
                yield lock
            finally:
                with contextlib.suppress(Error):
                    lock.release()

    def leader(self, name: str, *, liveness: bool = False) -> Holder | None:
        """Return the leader of an election, or None if there is no leader.

        If liveness is true, Holder.liveness is set.
        """
        return Job.with_timeout(self._worker, lambda engine: engine.leader(name, liveness)).result()

    def holders(self, name: str, *, liveness: bool = False) -> list[Holder]:
        """Return up to 1,000 holders of a lock. If liveness is true, Holder.liveness is set."""
        return Job.with_timeout(self._worker, lambda engine: engine.holders(name, liveness)).result()

    def check_token(self, name: str, token: int) -> TokenCheck:
        """Check whether token belongs to a current holder of the lock."""
        return Job.with_timeout(self._worker, lambda engine: engine.check((name, token))).result()[0]

    def watch(
        self, name: str, *, prefix: bool = False, current: bool = False, after: str | None = None
    ) -> Watch[Event]:
        """Return an iterator over the events of a lock. By default, it yields only new events.

        Args:
            name: The lock to watch.
            prefix: Watch all locks whose names start with name.
            current: Yield the current holders and waiters first.
            after: Resume after the event with this revision.
        """
        return Watch(self._watch(name, prefix, current, after))

    def observe(self, name: str) -> Watch[Holder | None]:
        """Return an iterator that yields the current leader, then each new leader or value.

        The iterator yields None when the election has no leader.
        """
        return Watch(self._observe(name))


def _run_in_thread(callback: Callable[[T], object], argument: T) -> None:
    threading.Thread(target=callback, args=(argument,), name="lockd callback", daemon=True).start()
