"""Runs an action at the last moment at which the threads of an exiting process still work."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Callable

Action = Callable[[], None]


class _LastHandler:
    """An atexit handler that acts after all the others, whenever they were registered.

    CPython drops its references to the handlers after it has called the last one, and before it
    stops the daemon threads.
    """

    def __init__(self, action: Action) -> None:
        self._action, self._called = action, False

    def __call__(self) -> None:
        if sys.implementation.name == "cpython":
            self._called = True
        else:
            self._action()

    def __del__(self) -> None:
        if self._called:
            self._action()


def may_have_children() -> bool:
    """Return False if this process is known to have no child process. It reaps none."""
    if hasattr(os, "waitid"):
        try:
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except OSError as error:  # a sandbox can reject the call
            return not isinstance(error, ChildProcessError)
    return True


def at_interpreter_exit(action: Action) -> None:
    """Run action after the non-daemon threads and the atexit handlers have finished."""
    atexit.register(_LastHandler(action))


def at_multiprocessing_exit(action: Action) -> None:
    """Run action at exit if this is a child of multiprocessing that skips the atexit handlers."""
    # Every such child has imported the module. Other programs need not pay for the import.
    if not (util := sys.modules.get("multiprocessing.util")):
        return
    multiprocessing = sys.modules["multiprocessing"]
    if multiprocessing.parent_process() and multiprocessing.get_start_method(allow_none=True) != "spawn":
        util.Finalize(None, _after_threads, (action,), exitpriority=-sys.maxsize)


def _after_threads(action: Action) -> None:
    """Run action after the non-daemon threads, which multiprocessing joins after its finalizers."""
    main_thread = threading.current_thread()

    def running() -> list[threading.Thread]:
        ignored = (main_thread, threading.current_thread())
        return [thread for thread in threading.enumerate() if not thread.daemon and thread not in ignored]

    def join_and_run() -> None:
        while threads := [thread for thread in running() if thread.is_alive()]:
            threads[0].join()
        action()

    if running():
        # This thread cannot join them, because some end only after it does.
        threading.Thread(target=join_and_run, name="lockd exit", daemon=False).start()
    else:
        action()
