"""Tests for race conditions and unusual program structures."""

import asyncio
import contextlib
import gc
import itertools
import queue
import socket
import subprocess
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import wire
from lockd._config import Config, parse_endpoint
from lockd._connection import Connection
from lockd._dialer import Dialer
from lockd._engine import Engine
from lockd._grant import Deadline
from lockd._job import Job
from lockd._log import log
from lockd._loop import numeric_address
from lockd._orphans import release_orphans
from lockd._request import Request
from lockd._revocations import SPARE_CAPACITY, Revocations
from lockd._session_state import SessionState
from lockd._transport import Transport
from lockd.errors import Rejected
from tests.support import NODE, TIMEOUT, ClientTest, is_queued, simulate_suspend, wait_until, without_loans

AFTER_MAIN = """
import socket, sys, threading, lockd

host, port = sys.argv[1].split(":")
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda _, *rest, **options: resolve(host, *rest, **options)
client = lockd.Client("node.invalid:" + port, timeout=float(sys.argv[2]))
client.holders("a")

def work():
    threading.main_thread().join()
    with client, client.watch("a"):  # needs a new connection
        print("connected")

threading.Thread(target=work).start()
"""


async def serve_stale_node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Simulate a leaderless node of another cluster. It responds only to Hello."""
    await reader.read(1)
    body = wire.pack([1, b"c" * 16, b"i" * 16, 1, 0, 0, [], 0, []])
    writer.write(wire.HEADER.pack(len(body) + 1, wire.WELCOME) + body)
    with contextlib.closing(writer), contextlib.suppress(OSError):
        await reader.read()


class FaultsTest(ClientTest):
    def test_cluster_that_never_had_a_leader_is_replaced(self) -> None:
        async def run() -> None:
            async with await asyncio.start_server(serve_stale_node, "127.0.0.1") as server:
                stale = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
                dialer = Dialer(Config([stale, NODE], TIMEOUT * wire.SECOND, 0, None, TIMEOUT))
                try:
                    first = await dialer._dial(stale)
                    second = await dialer._dial(NODE)
                    self.assertEqual(dialer.connections, {second}, f"the connection to {first.address} was not closed")
                    with self.assertRaises(Rejected):
                        await dialer._dial(stale)
                finally:
                    for conn in list(dialer.connections):
                        conn.close()

        asyncio.run(run())

    def test_cluster_that_had_a_leader_is_kept(self) -> None:
        dialer = Dialer(Config([NODE], TIMEOUT * wire.SECOND, 0, None, TIMEOUT))

        def welcome(cluster: bytes, incarnation: bytes, leader: int) -> None:
            with mock.patch("asyncio.Event"):  # before Python 3.10, it would create an event loop
                conn = Connection(dialer, NODE)
            conn.connection_made(mock.Mock())
            dialer._handle_welcome(conn, [1, cluster, incarnation, 1, 0, 0, [], leader, []])

        welcome(b"a" * 16, wire.NO_ID, 1)  # the node has not received the incarnation yet
        dialer.update(next(iter(dialer.connections)), 1, [[1, "n1", "live:7400", True]])
        welcome(b"a" * 16, b"i" * 16, 0)
        self.assertIn("live:7400", dialer.addresses())
        self.assertEqual(len(dialer.connections), 2)
        for cluster in b"a" * 16, b"b" * 16:
            with self.assertRaises(Rejected):
                welcome(cluster, b"j" * 16, 1)

    def test_session_survives_a_node_without_an_incarnation(self) -> None:
        async def connect(engine: Engine, incarnation: bytes) -> None:
            assert engine.current_session
            engine.current_session.handle_connect(mock.Mock(incarnation=incarnation))

        lock = self.client.lock(self.name)
        Job(self.client._worker, lambda engine: connect(engine, wire.NO_ID)).result()
        self.assertTrue(lock.held)
        Job(self.client._worker, lambda engine: connect(engine, b"j" * 16)).result()
        self.assertFalse(lock.held)

    def test_timeout_names_a_recent_disk_stall(self) -> None:
        async def report_stall(engine: Engine) -> None:
            conn, body = Connection(engine.dialer, NODE), wire.pack(["writes on n2 are too slow"])
            frame = wire.HEADER.pack(len(body) + 1, wire.DISK_STALLED) + body
            conn.get_buffer(-1)[: len(frame)] = frame
            conn.buffer_updated(len(frame))
            await conn.read(TIMEOUT)

        async def time_out(engine: Engine) -> None:
            with engine.timeout_scope(-TIMEOUT * wire.SECOND):
                await asyncio.Event().wait()

        with mock.patch.object(wire, "now", return_value=wire.now()) as now:
            Job(self.client._worker, report_stall).result()
            with self.assertRaisesRegex(lockd.Unavailable, "disk is stalled: writes on n2"):
                Job(self.client._worker, time_out).result()
            now.return_value += 2 * wire.SECOND
            with self.assertRaisesRegex(lockd.Unavailable, "no response from"):
                Job(self.client._worker, time_out).result()

    def test_outage_warning_names_each_address(self) -> None:
        with socket.socket() as first, socket.socket() as second:  # they refuse connections
            for sock in first, second:
                sock.bind(("127.0.0.1", 0))
            addresses = [f"127.0.0.1:{sock.getsockname()[1]}" for sock in (first, second)]
            with (
                mock.patch("lockd._dialer._WARNING_DELAY", 0),
                mock.patch("lockd._security.Security.is_settling", return_value=True),
                self.assertLogs("lockd", "WARNING") as logs,
                lockd.Client(addresses, timeout=0.1) as client,
            ):
                wait_until(lambda: self.assertRaises(lockd.Unavailable, client.holders, self.name) or logs.output)
        for address in addresses:
            self.assertIn(f"{address}: [Errno ", logs.output[0])

    def test_watch_resumes_reading_after_a_backlog(self) -> None:
        values = [bytes([number]) * 50_000 for number in range(12)]
        with mock.patch("lockd._watch._MAX_BUFFERED", 1), self.client.watch(self.name) as events:
            lock = self.other.lock(self.name)
            for value in values:
                lock.set_value(value)
            (conn,) = self.client._worker.engine.dialer.connections
            wait_until(lambda: conn._paused)
            self.assertEqual([next(events).value for _ in range(1 + len(values))][1:], values)

    def test_log_handlers_do_not_run_in_the_thread_of_the_client(self) -> None:
        async def write(_: Engine) -> int:
            log.warning("warning")
            return threading.get_ident()

        with self.assertLogs("lockd") as logs:
            engine_thread = Job(self.client._worker, write).result()
            wait_until(lambda: logs.records)
        self.assertNotEqual(logs.records[0].thread, engine_thread)

    def test_name_with_silent_and_refusing_addresses(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent, socket.socket() as refusing:
            refusing.bind(("127.0.0.1", 0))
            addresses = silent.getsockname(), refusing.getsockname(), parse_endpoint(NODE)
            with (
                mock.patch("lockd._lookup._getaddrinfo", return_value=[numeric_address(*a) for a in addresses]),
                mock.patch("lockd._dialer._HANDSHAKE_TIMEOUT", 600),
                lockd.Client("node.invalid", timeout=TIMEOUT) as client,
            ):
                self.assertEqual(client.holders(self.name), [])

    def test_lookup_is_repeated_and_its_first_result_counts(self) -> None:
        repeated, finished = threading.Semaphore(0), threading.Event()
        self.addCleanup(finished.set)
        calls = itertools.count()

        def resolve(*_: object) -> object:
            if next(calls):
                repeated.release()
                finished.wait()
            repeated.acquire(timeout=TIMEOUT)
            return [numeric_address(*parse_endpoint(NODE))]

        with (
            mock.patch("lockd._lookup._getaddrinfo", resolve),
            mock.patch("lockd._lookup._RETRY_INTERVAL", 0.01),
            lockd.Client("node.invalid", timeout=TIMEOUT) as client,
        ):
            self.assertEqual(client.holders(self.name), [])

    def test_names_resolve_after_the_main_thread_has_ended(self) -> None:
        output = subprocess.check_output([sys.executable, "-B", "-c", AFTER_MAIN, NODE, str(TIMEOUT)], text=True)
        self.assertEqual(output, "connected\n")

    def test_lease_is_released_after_rejected_takeover(self) -> None:
        with self.client.lease(self.name, ttl=600) as lease:
            self.assertRaises(lockd.Invalid, self.client.take_lease, lease.ref, 0.0001)
        self.assertEqual(self.client.holders(self.name), [])

    def test_lease_for_an_interrupted_caller_is_released(self) -> None:
        ref = self.other.lease(self.name + "/taken", ttl=600).ref
        with mock.patch("lockd._job.flush_telemetry", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, self.client.lease, self.name + "/new", ttl=600)
            self.assertRaises(KeyboardInterrupt, self.client.take_lease, ref, 600)
        self.assertTrue(self.other.lock(self.name + "/new", self.name + "/taken", wait=TIMEOUT).held)

    def test_release_after_a_takeover_does_nothing(self) -> None:
        with self.client.lease(self.name, ttl=600) as lease:
            taken = self.client.take_lease(lease.ref, 600)
        self.assertTrue(self.client.check_token(self.name, taken.token))

    def test_release_detects_unreported_loss(self) -> None:
        with self.assertRaises(lockd.NotHeld) as caught, self.client.lock(self.name) as lock:
            session = self.client._worker.engine.current_session
            assert session
            Job(self.client._worker, lambda _: session.command(wire.RELEASE, [self.name, lock.token])).result()
        self.assertIsInstance(caught.exception, lockd.Lost)

    def test_revocations_are_bounded_and_never_dropped(self) -> None:
        intact, broken = (self.client.lock(self.name + suffix).token for suffix in ("/intact", "/broken"))
        session = self.client._worker.engine.current_session
        assert session
        grants = session.grants
        revocations, deadline = Revocations(), Deadline(1, lockd.Broken("oncall", "stuck"))
        tokens = range(broken, broken + 3 * SPARE_CAPACITY)
        for token in tokens:
            revocations.add(token, deadline)
            revocations.trim(grants, pending=1)
        self.assertLessEqual(len(revocations._deadlines), SPARE_CAPACITY + 3)
        self.assertTrue(all(revocations.find(token, grants) for token in tokens))
        self.assertIs(revocations.find(broken, grants), deadline)
        self.assertIsNone(revocations.find(intact, grants))
        self.assertIsNone(revocations.find(tokens.stop, grants))

    def test_orphaned_lease_is_found_when_holder_list_is_truncated(self) -> None:
        other_lease, orphan = (self.client.lease(self.name, ttl=600, slots=2) for _ in range(2))
        session = self.client._worker.engine.current_session
        assert session
        with mock.patch.object(wire, "MAX_ENTRIES", 1):
            request = Request((self.name,), lease=orphan._grant.lease, lease_ttl=1)
            Job(self.client._worker, lambda engine: release_orphans(engine.transport, session.ref, request, 0)).result()
        self.assertEqual([holder.token for holder in self.other.holders(self.name)], [other_lease.token])

    def test_error_omits_the_secret_of_a_bad_reference(self) -> None:
        with self.assertRaises(lockd.Invalid) as caught:
            self.client.release_lease("5e" * 16 + ".1")
        self.assertNotIn("5e5e", str(caught.exception))

    def test_unreferenced_lease_is_garbage_collected(self) -> None:
        grant = weakref.ref(self.client.lease(self.name, ttl=600)._grant)
        self.client.holders(self.name)  # wait until the worker has dropped its references
        gc.collect()
        self.assertIsNone(grant())

    def test_unreferenced_lease_still_triggers_on_lost(self) -> None:
        losses: queue.Queue[lockd.Lost] = queue.Queue()
        self.client.lease(self.name, ttl=600).on_lost(losses.put)
        self.client.holders(self.name)
        gc.collect()
        with simulate_suspend(600):
            self.assertIn("expired", str(losses.get(timeout=TIMEOUT)))

    def test_cancellation_during_session_close_is_not_lost(self) -> None:
        closing = threading.Semaphore(0)
        closed: list[asyncio.Event] = []

        async def send_close(_: SessionState) -> None:
            """Swallow a cancellation, as happens when it coincides with the timeout."""
            closed.append(asyncio.Event())
            closing.release()
            with contextlib.suppress(asyncio.CancelledError):
                await closed[-1].wait()

        def cancel() -> None:
            worker.engine.calls.cancel()
            for event in closed:
                event.set()

        worker = self.client._worker
        with self.other.lock(self.name), mock.patch.object(SessionState, "send_close", send_close):
            waiter = ThreadPoolExecutor().submit(self.client.lock, self.name, shared=True)
            wait_until(lambda: is_queued(self.client))
            session = worker.engine.current_session
            assert session
            worker.call_soon(lambda: session.end("lost"))
            for _ in range(2):  # one close by the ending session and one by the waiter
                self.assertTrue(closing.acquire(timeout=TIMEOUT))
            worker.call_soon(cancel)
        self.assertIsInstance(waiter.exception(TIMEOUT), lockd.Closed)


class LockJobTest(ClientTest):
    """Tests the requests that need no task. They require an open session."""

    def setUp(self) -> None:
        super().setUp()
        self.client.lock(self.name).release()

    def test_grant_for_an_interrupted_caller_is_released(self) -> None:
        with mock.patch("lockd._job.flush_telemetry", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, self.client.lock, self.name)
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT / 6).held)

    def test_request_without_a_response_is_canceled(self) -> None:
        with (
            without_loans(),
            mock.patch.object(Transport, "_handle_response"),
            mock.patch.dict(vars(self.client._config), timeout=0.05),
        ):
            self.assertRaises(lockd.Unavailable, self.client.lock, self.name, wait=0)
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT / 6).held)

    @mock.patch("lockd._response_timer._MAX_TIMEOUTS", 1)
    def test_release_continues_after_its_timeout(self) -> None:
        lock = self.client.lock(self.name)
        with mock.patch.object(Connection, "send"), mock.patch.dict(vars(self.client._config), timeout=0.05):
            self.assertRaises(lockd.Unavailable, lock.release)
        self.assertTrue(self.other.lock(self.name, wait=TIMEOUT).held)

    def test_release_that_close_interrupts_does_not_succeed(self) -> None:
        lock = self.client.lock(self.name)
        with mock.patch.object(Connection, "send") as send:
            release = ThreadPoolExecutor().submit(lock.release)
            wait_until(lambda: any(call.args[0] == wire.RELEASE for call in send.call_args_list))
            with mock.patch.dict(vars(self.client._config), timeout=0.05):
                self.client.close()
        self.assertTrue(self.other.check_token(self.name, lock.token))
        self.assertIsInstance(release.exception(TIMEOUT), lockd.Closed)

    def test_requests_wait_for_a_full_window(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client:
                await client.lock(self.name)
                locks = await asyncio.gather(*(client.lock(f"{self.name}/{n}") for n in range(3 * wire.WINDOW // 2)))
                await asyncio.gather(*(lock.release() for lock in locks))
                self.assertEqual(list(self.other.list(self.name + "/")), [])

        with mock.patch.object(wire, "WINDOW", 8):
            asyncio.run(run())

    def test_action_runs_although_its_wakeup_was_interrupted(self) -> None:
        worker, ran = self.client._worker, threading.Event()
        assert worker._runner._loop and worker._runner._loop._wakeup
        pipe = worker._runner._loop._wakeup
        with mock.patch.object(pipe, "writer", wraps=pipe.writer) as writer:
            writer.write.side_effect = KeyboardInterrupt, mock.DEFAULT
            self.assertRaises(KeyboardInterrupt, worker.call_soon, ran.set)
        self.assertTrue(ran.wait(TIMEOUT))

    def test_client_closes_although_its_wakeup_was_interrupted(self) -> None:
        worker = self.client._worker
        assert worker._runner._loop and worker._runner._loop._wakeup
        pipe = worker._runner._loop._wakeup
        with mock.patch.object(pipe, "writer", wraps=pipe.writer) as writer:
            writer.write.side_effect = KeyboardInterrupt, mock.DEFAULT
            self.assertRaises(KeyboardInterrupt, worker.close)
        wait_until(worker.stopped.done)
        self.assertRaises(lockd.Closed, self.client.holders, self.name)

    def test_pipe_stays_open_during_a_late_wakeup(self) -> None:
        runner = self.client._worker._runner
        assert runner._loop and runner._loop._wakeup
        write = runner._loop._wakeup.writer.write

        def write_late(data: bytes) -> None:
            write(data)
            wait_until(runner._stopped.done)
            self.assertEqual(write(data), len(data))

        runner._loop._wakeup.writer = mock.Mock(write=write_late, close=runner._loop._wakeup.writer.close)
        self.client.close()
