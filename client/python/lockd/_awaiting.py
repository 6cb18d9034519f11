"""Finds the asyncio tasks that are waiting for a task.

Before Python 3.14, only the private callbacks of a future have this information. A callback that is
not recognized counts as not waiting, so an unknown implementation of asyncio only causes a request
to queue.
"""

from __future__ import annotations

import asyncio
import functools
from typing import Any


def waiting_tasks(task: asyncio.Task[Any]) -> set[object]:
    """Return the tasks that cannot continue before task ends, or that would cancel it first."""
    found: set[object] = set()
    pending: list[object] = [task]
    while pending:
        for callback, _ in getattr(pending.pop(), "_callbacks", None) or ():
            waiter = _waiter_of(callback)
            if asyncio.isfuture(waiter) and not waiter.done() and waiter not in found:
                found.add(waiter)
                pending.append(waiter)
    return found


def _waiter_of(callback: Any) -> object:
    """Return the task or future that a done callback wakes, if it is known."""
    owner = getattr(callback, "__self__", None)
    if isinstance(owner, asyncio.Task):  # the callback can also be a method such as cancel
        return owner if "wakeup" in getattr(callback, "__name__", "wakeup") else None
    if owner is not None:
        return getattr(owner, "_on_completed_fut", None)  # a TaskGroup whose body has ended
    if isinstance(callback, functools.partial):  # wait_for before Python 3.12
        return callback.args[0] if callback.func is getattr(asyncio.tasks, "_release_waiter", None) else None
    if getattr(callback, "__module__", None) != "asyncio.tasks" or not getattr(callback, "__closure__", None):
        return None
    cells = dict(zip(callback.__code__.co_freevars, callback.__closure__))
    if "gather." in callback.__qualname__:  # some versions name the function _gather
        return cells["outer"].cell_contents if "outer" in cells else None
    if cells.keys() >= {"waiter", "return_when", "timeout_handle"}:  # wait
        is_patient = cells["return_when"].cell_contents == asyncio.ALL_COMPLETED
        return cells["waiter"].cell_contents if is_patient and not cells["timeout_handle"].cell_contents else None
    return None
