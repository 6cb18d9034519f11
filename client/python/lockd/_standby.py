"""The request of a run_once call that stands by while another replica runs the job."""

from __future__ import annotations

import asyncio
import sys
import threading
import weakref

from . import wire
from ._lock_jobs import AcquireJob
from ._request import Request
from ._session_state import SessionState
from ._worker import Worker
from .errors import Closed

_POLL_INTERVAL = 0.2  # seconds


class StandbyJob(AcquireJob):
    """An AcquireJob that does not keep a thread pool from ending at exit.

    Python joins the threads of a pool before it runs the exit handlers, and has no public hook
    before that. Any other thread may be meant to outlive the main thread, so it continues to wait.
    """

    def __init__(self, worker: Worker, request: Request, timeout: int) -> None:
        """Create the job. The cluster has timeout nanoseconds to respond, beyond the wait time.

        With a schedule, it must queue the request within that time, and then ends the wait itself.
        """
        super().__init__(worker, request)
        request.standby = True
        request.timeout = None if request.wait == wire.FOREVER else (request.wait + timeout) / wire.SECOND
        self._timeout = timeout / wire.SECOND
        self._response_due = request.created_at + min(timeout, worker.engine.config.timeout * wire.SECOND)
        self._pools = sys.modules.get("concurrent.futures.thread")
        self._thread = weakref.ref(threading.current_thread())  # it refers to objects of the application

    def new_call(self, session: SessionState) -> None:
        """Decline a loan, because only _start has the timers of a standby."""

    def _start(self) -> None:
        super()._start()
        if self._request.run:
            timer = asyncio.get_running_loop().call_later(self._timeout, self._require_queued)
            self._future.add_done_callback(lambda _: timer.cancel())
        if self._pools:
            self._check_exit()

    def _require_queued(self) -> None:
        if not self._request.place.queued_in:
            self._interrupt(self.worker.engine.timeout_error(self._timeout))

    def _check_exit(self) -> None:
        if self._future.done():
            return
        # A call that finds the lock free still runs its job, like any other work of the pool.
        is_waiting = self._request.place.queued_in or wire.now() > self._response_due
        if not is_waiting or not getattr(self._pools, "_shutdown", False):
            asyncio.get_running_loop().call_later(_POLL_INTERVAL, self._check_exit)
        elif self._thread() in getattr(self._pools, "_threads_queues", ()):
            self._interrupt(Closed("the process is exiting"))
