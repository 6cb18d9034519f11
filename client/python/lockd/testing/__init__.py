"""Runs a real lockd node for the duration of a test.

With pytest, request the lockd_node fixture. With unittest, create a Node:

    with lockd.testing.Node() as node:
        node.hold("jobs/nightly")
        self.assertRaises(lockd.NotAcquired, run_nightly_job)

The lockd binary must be on the PATH, or LOCKD_BINARY must contain its path.
"""

from ._node import Node

__all__ = ["Node"]
