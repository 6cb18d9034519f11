"""The commands that set and delete a pool. See "Pools" in client/README.md."""

from __future__ import annotations

from collections.abc import Iterable

from . import _arguments, _releases, wire
from ._durations import Duration
from ._engine import Engine
from ._grant import check_outcome
from ._job import Job
from ._transport import Call
from ._worker import Worker
from .errors import WrongKind, invalid, wrong_type

_MAX_ITEMS = 100_000


def set_pool(
    worker: Worker, name: str, count: int | None, items: Iterable[str] | None, settle: Duration | None
) -> Job[None]:
    """Validate the arguments and return the job. The cluster checks its other limits."""
    if (count is None) == (items is None):
        raise invalid("a pool needs either count or items")
    count = 0 if count is None else _arguments.integer("count", count, 1, _MAX_ITEMS)
    items = [] if items is None else _read_items(items)
    settle_time = 0 if settle is None else wire.nanoseconds("settle", settle)
    if settle is not None and not settle_time:  # 0 would select the default
        raise invalid("settle must be positive")
    return _send(worker, name, [count, items, settle_time], delete=False)


def delete_pool(worker: Worker, name: str) -> Job[None]:
    return _send(worker, name, [0, [], 0], delete=True)


def _read_items(items: Iterable[str]) -> list[str]:
    if not isinstance(items, Iterable) or isinstance(items, (str, bytes)):
        raise wrong_type(f"items must be a list of str, not {type(items).__name__}")
    names = [_arguments.text("each item", item, _arguments.MAX_NAME_SIZE) for item in items]
    if not 1 <= len(names) <= _MAX_ITEMS:
        raise invalid(f"a pool needs between 1 and {_MAX_ITEMS} items (got {len(names)})")
    return names


def _send(worker: Worker, name: str, config: wire.Fields, delete: bool) -> Job[None]:
    name = _arguments.lock_name(name)
    fields = [name, config, delete]
    wire.check_sendable(fields)

    async def send(engine: Engine) -> None:
        await _releases.wait_for_earlier()
        call = Call(wire.SET_POOL, fields.copy)
        reply = await engine.transport.command(call)
        code = reply.outcome.code
        if code == wire.WRONG_KIND:
            raise WrongKind(code, f"{name}: the name is in use as a lock, or an item belongs to another pool")
        # After a retry, NO_POOL means that an earlier attempt probably deleted the pool.
        if code != wire.NO_POOL or call.attempts == 1:
            check_outcome(name, reply)

    return Job.with_timeout(worker, send)
