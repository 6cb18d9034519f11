"""Tests of overload control, with a fake node that responds only when a test makes it."""

import asyncio
import random
import unittest
from typing import NamedTuple
from unittest import mock

import lockd
from lockd import wire
from lockd._backlog import Backlog
from lockd._config import Config
from lockd._engine import Engine
from lockd._grant import Grant
from lockd._messages import bare_outcome
from lockd._request import Request
from tests.support import INTERRUPTED, NODE, OVERLOADED, TIMEOUT, simulate_suspend


class Sent(NamedTuple):
    kind: int
    id: int
    fields: wire.Fields  # those after the trace context

    @property
    def acknowledged(self) -> tuple[int, list[int]]:
        (_, _, acked, waits), *_ = self.fields
        return acked, waits


async def settle() -> None:
    for _ in range(20):
        await asyncio.sleep(0)


class BacklogTest(unittest.TestCase):
    def test_order_is_fifo_until_a_caller_gives_up(self) -> None:
        backlog: Backlog[str] = Backlog()
        for waited, now, want in (0, 1, "abc"), (10, 19, "cba"), (0, 1, "abc"), (10, 20, "abc"):
            for name in "abc":
                backlog.push(name, [name, name], 0)
            backlog.record_give_up(waited)
            self.assertEqual("".join(backlog.pop(now) for _ in want), want)

    def test_requests_for_one_lock_keep_their_order(self) -> None:
        backlog: Backlog[int] = Backlog()
        generator = random.Random(1)
        names = [generator.sample("abcdefghijklmnop", 2) for _ in range(500)]
        for request, locks in enumerate(names):
            backlog.push(request, locks, 0)
        for request in range(3, len(names), 7):
            backlog.remove(request)
        backlog.record_give_up(10)
        order = [backlog.pop(1) for _ in range(len(backlog))]
        self.assertNotEqual(order, sorted(order))
        for name in "abcdefghijklmnop":
            requests = [request for request in order if name in names[request]]
            self.assertEqual(requests, sorted(requests))


class OverloadTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.engine = Engine(Config([NODE], 600 * wire.SECOND, 0, None, TIMEOUT))
        vars(asyncio.get_running_loop())["timers"] = self.engine.timers
        self.transport, self.conn, self.fail_over = self.engine.transport, mock.Mock(), mock.Mock()
        vars(self.transport).update(connections={self.conn: {}}, start_failover=self.fail_over, _migration=mock.Mock())
        self.transport._migration.found = None
        opening = asyncio.create_task(self.engine.ensure_session())
        await settle()
        await self.reply(self.take(wire.OPEN)[0], wire.OK)
        self.session = await opening

    async def asyncTearDown(self) -> None:
        self.engine.calls.cancel()
        self.session.end("the test has ended", leave_locks=True)
        await settle()

    def take(self, *kinds: int) -> list[Sent]:
        """Return the requests since the last call, which must have the given types."""
        frames = [call.args for call in self.conn.send.call_args_list]
        self.conn.send.reset_mock()
        sent = [Sent(kind, id_, rest) for kind, (id_, _, *rest) in frames if kind != wire.KEEPALIVE]
        self.assertEqual([request.kind for request in sent], list(kinds))
        return sent

    def take_acquires(self, names: str) -> list[Sent]:
        sent = self.take(*[wire.ACQUIRE] * len(names))
        for request, name in zip(sent, names):
            self.assertIn((name,), request.fields)
        return sent

    async def receive(self, kind: int, *fields: object) -> None:
        self.conn.received_at = wire.now()
        self.transport._handle_message(self.conn, kind, list(fields))
        await settle()

    async def reply(self, request: Sent, code: int = wire.GRANTED) -> None:
        await self.receive(wire.REPLY, request.id, 1, 0, list(bare_outcome(code, request.id, 0)))

    async def acquire(self, names: str, wait: int = wire.FOREVER, lease_ttl: int = 0) -> "list[asyncio.Task[Grant]]":
        requests = [Request((name,), wait=wait, lease_ttl=lease_ttl) for name in names]
        tasks = [self.engine.calls.start(self.engine.acquire(request)) for request in requests]
        await settle()
        return tasks

    async def saturate(self) -> Sent:
        """Set a limit of one, and return the request that uses it up."""
        await self.acquire("z")
        await self.receive(wire.THROTTLE, 1)
        return self.take_acquires("z")[0]

    async def test_limit_grows_with_replies_and_ends_when_idle(self) -> None:
        first = await self.saturate()
        await self.acquire("abc")
        self.take()
        await self.reply(first, wire.QUEUED)
        await self.reply(self.take_acquires("a")[0])
        for request in self.take_acquires("bc"):
            await self.reply(request)
        await self.acquire("defghi")
        self.take_acquires("defghi")

    async def test_full_window_admits_a_release_and_then_the_newest_request(self) -> None:
        (held,) = await self.acquire("a")
        await self.reply(self.take_acquires("a")[0])
        with mock.patch.object(wire, "WINDOW", 2):
            _, impatient, *_ = await self.acquire("bcde")
            self.engine.discard(held.result())
            with simulate_suspend(TIMEOUT):
                impatient.cancel()
                await settle()
                await self.reply(self.take_acquires("b")[0])
                await self.reply(self.take(wire.RELEASE)[0], wire.OK)
                self.take_acquires("e")

    @mock.patch("lockd._commands._MIN_BACKLOG_TIMEOUT", 0)
    async def test_full_window_alone_fails_no_wait(self) -> None:
        with mock.patch.object(wire, "WINDOW", 2):
            await self.acquire("ab", wait=1)
            timed_out = asyncio.Event()
            self.transport.timers.start(0.001, timed_out.set)
            await timed_out.wait()
            await self.reply(self.take_acquires("a")[0])
            self.take_acquires("b")

    @mock.patch("lockd._commands._MIN_BACKLOG_TIMEOUT", 0)
    async def test_wait_times_out_in_the_backlog(self) -> None:
        first = await self.saturate()
        await self.acquire("a", wait=0)
        (timed,) = await self.acquire("b", wait=1)
        with self.assertRaisesRegex(lockd.Unavailable, "b: timed out, overloaded"):
            await timed
        self.assertIn("overloaded", str(self.engine.timeout_error(1)))
        await self.reply(first)
        await self.reply(self.take_acquires("a")[0])
        self.take()

    async def test_backlog_does_not_use_up_a_lease(self) -> None:
        first = await self.saturate()
        (lease,) = await self.acquire("a", lease_ttl=200 * wire.SECOND)
        with mock.patch.object(wire, "now", return_value=wire.now() + 300 * wire.SECOND):
            await self.reply(first)
            await self.reply(self.take_acquires("a")[0])
            self.assertGreater(lease.result().deadline.remaining(), 190 * wire.SECOND)

    async def test_withdrawn_request_is_acknowledged_with_its_cancel(self) -> None:
        self.session.window.seen.append(77)
        (task,) = await self.acquire("a")
        task.cancel()
        await settle()
        for request in self.take(wire.ACQUIRE, wire.CANCEL):
            await self.receive(wire.FAILURE, request.id, OVERLOADED, True, 0, "")
        self.assertFalse(self.transport._calls)
        await self.acquire("b")
        self.assertEqual(self.take_acquires("b")[0].acknowledged, (2, [77, 1]))

    async def test_cancel_is_retried_if_an_attempt_may_have_taken_effect(self) -> None:
        with mock.patch("lockd._transport.backoff", return_value=0):
            (task,) = await self.acquire("a")
            await self.receive(wire.FAILURE, self.take_acquires("a")[0].id, INTERRUPTED, False, 0, "")
            task.cancel()
            await settle()
            for request in self.take(wire.ACQUIRE, wire.CANCEL):
                await self.receive(wire.FAILURE, request.id, OVERLOADED, True, 0, "")
        self.assertEqual(self.take(wire.CANCEL)[0].acknowledged, (0, []))

    async def test_retries_for_one_lock_keep_their_order(self) -> None:
        await self.acquire("aa")
        with mock.patch("lockd._transport.backoff", side_effect=[600, 0]):
            for request in reversed(self.take_acquires("aa")):
                await self.receive(wire.FAILURE, request.id, OVERLOADED, True, 0, "")
        await self.acquire("ab")
        self.take_acquires("b")
        self.transport._retry((self.conn, "a"))
        headers = [header for header, *_ in (request.fields for request in self.take_acquires("aaa"))]
        self.assertEqual([seq for _, seq, *_ in headers], [1, 2, 3])

    async def test_backlog_of_a_lost_session_shares_one_close_and_one_open(self) -> None:
        await self.saturate()
        first, *_ = await self.acquire("abc")
        self.session.end("lost")
        await settle()
        await self.reply(self.take(wire.CLOSE)[0], wire.OK)
        first.cancel()
        await settle()
        await self.reply(self.take(wire.OPEN)[0], wire.OK)
        self.session = await self.engine.ensure_session()
        self.take(*[wire.ACQUIRE] * 3)

    async def test_slow_request_fails_over_only_without_progress(self) -> None:
        reply = wire.REPLY, [0, 1, 0, list(bare_outcome(wire.OK, 0, 0))]
        stall, nodes = (wire.DISK_STALLED, ["slow"]), (wire.NODES, [1, []])
        steps: list[tuple[int, list[tuple[int, wire.Fields]], bool]] = [
            (0, [], False),
            (2, [], True),
            (2, [reply], False),
            (10, [reply], True),
            (10, [stall], False),
            (2, [nodes, stall, reply], True),
        ]
        with mock.patch.object(wire, "now", return_value=wire.now()) as now:
            await self.acquire("a")
            for seconds, messages, want in steps:
                now.return_value += seconds * wire.SECOND
                for kind, fields in messages:
                    await self.receive(kind, *fields)
                self.fail_over.reset_mock()
                self.transport._response_timer._check()
                self.assertEqual(self.fail_over.called, want, (seconds, messages))
        self.take_acquires("a")
