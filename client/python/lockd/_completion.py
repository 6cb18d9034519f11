"""Records the success of a run, even if its release is not confirmed."""

from __future__ import annotations

import contextlib

from . import wire
from ._engine import Engine
from ._grant import Grant
from ._lock_jobs import ReleaseJob
from ._request import Request
from ._run import Run
from ._tasks import Timeout
from ._worker import Worker
from .errors import Error, Lost, Skipped


class CompletionJob(ReleaseJob):
    """Releases a run that has succeeded under a valid hold, and sets Run.is_recorded."""

    def __init__(self, worker: Worker, grant: Grant, run: Run) -> None:
        super().__init__(worker, grant, 0)
        self._run = run

    def _is_one_command(self) -> bool:
        return False

    def _start(self) -> None:
        engine, self._is_pending = self.worker.engine, True
        engine.completions.add(self)
        engine.releases.begin_call()
        engine.calls.start(self._record(engine), self._on_done)

    def _unregister(self) -> None:
        self.worker.engine.completions.remove(self)

    async def _record(self, engine: Engine) -> None:
        if not await self._release(engine):
            with Timeout(self._run.timeout, lambda: engine.timeout_error(self._run.timeout)):
                await self._report(engine)
        self._run.is_recorded = True

    async def _release(self, engine: Engine) -> bool:
        """Release the hold, and return whether the response proves that the success is recorded.

        That of a lease does not, because a retry cannot tell an expiry from an earlier attempt.
        """
        session = engine.live_session()
        is_session_hold = session is not None and self._grant in session.grants
        seconds = min(engine.config.timeout, self._run.timeout)
        try:
            with Timeout(seconds, lambda: engine.timeout_error(seconds)):
                await engine.background.run(engine.send_release(self._grant))
        except Error:
            return False
        return is_session_hold and engine.live_session() is session  # an ended one sends no release

    async def _report(self, engine: Engine) -> None:
        """Report the success without the hold, in as many sessions as it takes."""
        completed = wire.required_option(wire.OPTION_COMPLETED, self._grant.token)
        request = Request(self._grant.names, wait=0, options=(*self._run.period, completed))
        request.owner = next(engine.owner_ids)
        with contextlib.suppress(Skipped):
            while True:
                session = await engine.ensure_session()
                with contextlib.suppress(Lost):
                    await session.acquire(request)
