"""Tests for the choice of a node. NODE is one of three, and normally the leader."""

from __future__ import annotations

import asyncio
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import _dialer, _migration, wire
from lockd._config import Config
from lockd._messages import Node
from lockd._prefer import Ranking
from lockd._probe import Probe
from tests.support import NODE, TIMEOUT, ClientTest, count_waiters, wait_until


def is_on_leader(client: lockd.Client) -> bool:
    engine = client._worker.engine
    return [conn.node for conn in engine.transport.connections.copy()] == [engine.dialer.ranking.leader]


class PreferTest(ClientTest):
    def setUp(self) -> None:
        super().setUp()
        patch = mock.patch.multiple(_dialer, _QUICK_HANDSHAKE=TIMEOUT, _PREFERRED_NODE_TIMEOUT=TIMEOUT)
        patch.start()  # the machine may be busy
        self.addCleanup(patch.stop)
        self.other.holders(self.name)
        ranking = self.other._worker.engine.dialer.ranking
        self.leader = next(node.address for node in ranking.nodes if node.id == ranking.leader)
        self.follower = next(node.address for node in ranking.nodes if node.id != ranking.leader)

    def test_session_moves_at_once(self) -> None:
        with lockd.Client(self.follower, ttl=600, timeout=TIMEOUT) as client, client.lock(self.name):
            self.assertTrue(is_on_leader(client))
        with lockd.Client(self.leader, ttl=600, timeout=TIMEOUT, prefer="learners") as client, client.lock(self.name):
            (conn,) = client._worker.engine.transport.connections
            self.assertNotEqual(conn.address, self.leader)

    def test_watch_leaves_the_leader(self) -> None:
        with lockd.Client(self.leader, timeout=TIMEOUT) as client, client.watch(self.name):
            (conn,) = client._worker.engine.dialer.connections
            self.assertNotEqual(conn.address, self.leader)

    def test_later_move_keeps_holds_and_queue_positions(self) -> None:
        busy, pool = self.other.lock(self.name + "/busy"), ThreadPoolExecutor()
        with (
            lockd.Client(self.follower, ttl=600, grace=300, timeout=TIMEOUT) as client,
            mock.patch.multiple(_migration, _MAX_DELAY=0.02, _MAX_DOUBLINGS=0),
        ):
            with mock.patch.object(Ranking, "better_than", return_value=[]):
                lock = client.lock(self.name)
                first = pool.submit(client.lock, *busy.names)
                wait_until(lambda: count_waiters(*busy.names) == 1)
                pool.submit(self.other.lock, *busy.names)
                wait_until(lambda: count_waiters(*busy.names) == 2)
                self.assertFalse(is_on_leader(client))
            wait_until(lambda: is_on_leader(client))
            busy.release()
            self.assertEqual(first.result(TIMEOUT).behind, 1)
            self.assertTrue(lock.held and client.check_token(self.name, lock.token))
            self.assertEqual(len(client._worker.engine.dialer.connections), 1)

    def test_unreachable_leader_is_not_dialed_again_at_once(self) -> None:
        dial, dialed = _dialer.Dialer._dial, list[str]()

        async def refuse(dialer: _dialer.Dialer, address: str) -> object:
            dialed.append(address)
            if address == self.leader:
                raise ConnectionRefusedError
            return await dial(dialer, address)

        with (
            mock.patch.object(_dialer.Dialer, "_dial", refuse),
            mock.patch.object(_migration, "_MAX_DELAY", 0),
            mock.patch.object(Ranking, "better_than", autospec=True, side_effect=Ranking.better_than) as search,
            lockd.Client(self.follower, ttl=600, timeout=TIMEOUT) as client,
        ):
            client.lock(self.name)
            wait_until(lambda: search.call_count > 3)
            self.assertEqual(dialed.count(self.leader), 1)

    def test_invalid_preference(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "learners", lockd.Client, NODE, prefer="learner")


class SilentLeaderTest(ClientTest):
    """Only the probe can end these waits, because the response timeout is too long."""

    def setUp(self) -> None:
        super().setUp()
        for patch in (
            mock.patch.object(Config, "response_timeout", 10 * TIMEOUT),
            mock.patch.multiple(_dialer, _QUICK_HANDSHAKE=TIMEOUT, _PREFERRED_NODE_TIMEOUT=TIMEOUT),
        ):
            patch.start()
            self.addCleanup(patch.stop)

    def silence_leader(self) -> None:
        wait_until(lambda: is_on_leader(self.client))
        (conn,) = self.client._worker.engine.transport.connections
        mock.patch.object(conn, "buffer_updated").start()

    def test_request_continues_on_another_node(self) -> None:
        self.client.lock(self.name).release()
        self.silence_leader()
        self.assertTrue(self.client.lock(self.name, wait=0).held)

    def test_read_without_a_session_continues_on_another_node(self) -> None:
        self.client.holders(self.name)
        self.silence_leader()
        self.assertEqual(self.client.holders(self.name), [])

    def test_waiter_continues_on_another_node(self) -> None:
        lock = self.other.lock(self.name)
        waiter = ThreadPoolExecutor().submit(self.client.lock, self.name)
        wait_until(lambda: count_waiters(self.name) == 1)
        wait_until(lambda: not any(self.client._worker.engine.transport.connections.copy().values()))
        self.silence_leader()
        lock.release()
        self.assertTrue(waiter.result(TIMEOUT).held)


class ProbeTest(unittest.IsolatedAsyncioTestCase):
    async def test_slow_leader_is_kept_until_it_ignores_a_keepalive(self) -> None:
        conn, failed_over = mock.Mock(received_at=0), asyncio.Event()
        transport = mock.Mock(oldest_attempt=lambda _: 0, start_failover=failed_over.set)
        transport.is_on_leader = lambda _: not failed_over.is_set()

        def respond_twice(_: object) -> None:
            if transport.send_keepalive.call_count <= 2:
                asyncio.get_running_loop().call_soon(setattr, conn, "received_at", wire.now())

        transport.send_keepalive.side_effect = respond_twice
        Probe(Config([NODE], wire.SECOND // 10, 0, None, TIMEOUT), transport).watch_requests(conn)
        await asyncio.wait_for(failed_over.wait(), TIMEOUT)
        self.assertEqual(transport.send_keepalive.call_count, 3)


class RankingTest(unittest.TestCase):
    def test_clients_spread_over_learners_and_then_followers(self) -> None:
        orders = set()
        for _ in range(200):
            ranking = Ranking("learners")
            ranking.leader, ranking.nodes = 1, [Node(number, "", "", number <= 3) for number in range(1, 6)]
            order = [node.id for node in ranking.better_than(1, for_watch=False)]
            self.assertEqual([node.id for node in ranking.better_than(order[1], for_watch=False)], order[:1])
            orders.add(tuple(order))
        self.assertEqual(orders, {(4, 5, 2, 3), (5, 4, 2, 3), (4, 5, 3, 2), (5, 4, 3, 2)})
