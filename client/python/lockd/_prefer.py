"""The kind of node that a client connects to. See "Handshake" in client/README.md."""

from __future__ import annotations

import random
import reprlib
from typing import Literal

from ._messages import Node
from .errors import invalid

Preference = Literal["leader", "learners"]


def read_preference(value: object) -> Preference:
    if value == "leader":
        return "leader"
    if value == "learners":
        return "learners"
    raise invalid(f'invalid prefer {reprlib.repr(value)}: expected "leader" or "learners"')


class Ranking:
    """Orders the nodes of a cluster by a client's preference."""

    def __init__(self, prefer: Preference) -> None:
        self.leader = 0
        self.nodes: list[Node] = []
        self.prefer = prefer
        self._seed = random.SystemRandom().random()  # forked or seeded programs must differ too

    def better_than(self, current: int, for_watch: bool) -> list[Node]:
        """Return the nodes that rank above the node with the ID current, best first.

        A watch gains nothing from the leader, so it prefers any other node.
        """
        if self.prefer == "leader" and not for_watch:
            return [node for node in self.nodes if node.id == self.leader != current]
        if self.prefer == "leader" and current != self.leader:
            return []
        ranked = sorted(self.nodes, key=self._load)
        return ranked[: next((i for i, node in enumerate(ranked) if node.id == current), None)]

    def _load(self, node: Node) -> tuple[bool, bool, float]:
        """Return a key that sorts learners first and the leader last.

        Each client has its own stable order within a role. The clients of a failed node therefore
        spread evenly, and only they move back when it recovers.
        """
        return node.id == self.leader, node.voter, random.Random(f"{self._seed}/{node.id}").random()
