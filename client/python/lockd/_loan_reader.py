"""Waits for the response to a request on a loan in the application's event loop."""

from __future__ import annotations

import asyncio
import contextvars
import weakref

from ._loan import MAX_WAIT, Exchange, Loan


class Reader:
    """Watches a loan while requests follow each other, because a registration is expensive.

    Only the event loop refers to it, so it needs no cleanup if the loop closes first.
    """

    def __init__(self, loan: Loan, loop: asyncio.AbstractEventLoop) -> None:
        self.loop, self._loan = loop, loan
        self._waiting: tuple[Exchange, asyncio.Future[None]] | None = None
        self._is_used = False  # whether a wait has begun since the last check
        self._timer = loop.call_later(MAX_WAIT / 2, self._check)
        loop.add_reader(loan.arrivals.fileno(), self._read)
        loan.reader = weakref.ref(self)

    def wait(self, exchange: Exchange) -> asyncio.Future[None]:
        self._wake()  # a canceled or interrupted task can leave its exchange behind
        woken = self.loop.create_future()
        self._waiting, self._is_used = (exchange, woken), True
        return woken

    def _read(self) -> None:
        if self._waiting:
            exchange, _ = self._waiting
            self._loan.receive(exchange)
            self._wake()
        else:  # the data is for the engine, or the loan has ended
            self._close()

    def _check(self) -> None:
        if self._is_used:
            self._is_used, self._timer = False, self.loop.call_later(MAX_WAIT / 2, self._check)
        else:
            self._close()

    def _wake(self) -> None:
        if self._waiting:
            _, woken = self._waiting
            if not woken.done():
                woken.set_result(None)
            self._waiting = None

    def _close(self) -> None:
        self._wake()
        self._loan.reader = None
        self.loop.remove_reader(self._loan.arrivals.fileno())
        self._timer.cancel()


def wait_on_loan(loan: Loan, exchange: Exchange) -> asyncio.Future[None] | None:
    """Like Loan.wait, but return a future. The result is None if another loop watches the loan."""
    loop = asyncio.get_running_loop()
    reader: Reader | None = loan.reader() if loan.reader else None
    if not reader:
        reader = contextvars.Context().run(Reader, loan, loop)  # it would keep the caller's variables
    return reader.wait(exchange) if reader.loop is loop else None
