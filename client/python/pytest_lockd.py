"""The pytest plugin that provides the lockd_node fixture.

pytest loads this module in every project that has lockd installed. It is outside the package so
that lockd, and with it ssl and asyncio, is imported only if a test uses the fixture.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from lockd.testing import Node


@pytest.fixture
def lockd_node() -> Iterator[Node]:
    """Run a new lockd node, which the lockd clients use during the test. See lockd.testing.Node."""
    from lockd.testing import Node

    with Node() as node:
        yield node
