"""Reads a list of locks one page at a time."""

from __future__ import annotations

from . import _arguments, _messages, wire
from ._engine import Engine
from ._job import Job
from ._views import Summary
from ._worker import Worker


class Pages:
    """The position of a listing. Each page is a separate read."""

    def __init__(self, worker: Worker, prefix: str, after: str, page_size: int, stale: bool) -> None:
        self._worker = worker
        self._prefix = _arguments.text("prefix", prefix, _arguments.MAX_NAME_SIZE)
        self._after = _arguments.text("after", after, _arguments.MAX_NAME_SIZE)
        self._page_size = _arguments.integer("page_size", page_size, 1, wire.MAX_ENTRIES)
        self._stale = _arguments.flag("stale", stale)
        self.more = True

    def fetch(self) -> Job[list[Summary]]:
        return Job.with_timeout(self._worker, self._fetch)

    async def _fetch(self, engine: Engine) -> list[Summary]:
        fields = await engine.read(wire.LIST, [self._stale, self._prefix, self._after, self._page_size])
        reply = _messages.decode(_messages.ListReply, fields)
        page = [
            Summary(lock.name, lock.limit, lock.holder_count, lock.waiter_count, lock.newest_token)
            for lock in _messages.decode_list(_messages.Summary, reply.locks)
        ]
        # A page can be short or empty if access rules hide locks. The node then reports how far it
        # has scanned. Code points sort like their UTF-8 encodings.
        last = max([self._after, *(lock.name for lock in page[-1:]), reply.next])
        self.more, self._after = reply.more and last > self._after, last
        return page
