"""Passes the current test node to the children of multiprocessing.

A child of the fork server inherits the environment and the clients that the server had when it
started, so it would use an earlier test's node or the developer's cluster.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from multiprocessing import spawn
from typing import Any

# This runs before the child has its parent's sys.path, so it cannot be a function of this package.
_CHILD_SETUP = """
import os, sys
if endpoint and "lockd" in sys.modules:
    from lockd.testing._redirect import Redirect
    Redirect(endpoint)
for name, value in variables.items():
    if value is None:
        os.environ.pop(name, None)
    else:
        os.environ[name] = value
"""


class _ChildSetup:
    """Runs _CHILD_SETUP with the given global variables when it is unpickled."""

    def __init__(self, **scope: object) -> None:
        self._scope = scope

    def __reduce__(self) -> tuple[Any, ...]:
        return exec, (_CHILD_SETUP, self._scope)


def pass_to_children(names: Sequence[str], current_endpoint: Callable[[], str | None]) -> None:
    """Give every later child the current values of the named variables, and the current node."""
    original = spawn.get_preparation_data

    def get_preparation_data(name: str) -> dict[str, Any]:
        variables = {variable: os.environ.get(variable) for variable in names}
        return {**original(name), "lockd": _ChildSetup(variables=variables, endpoint=current_endpoint())}

    spawn.get_preparation_data = get_preparation_data
