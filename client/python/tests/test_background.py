"""Tests for background releases, beyond the shared scenarios."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import wire
from lockd._connection import Connection
from tests import test_exit
from tests.support import OVERLOADED, TIMEOUT, ClientTest, wait_until, without_loans

# Drops the first attempt of each release, so that only a client that waits delivers it.
DROP_FIRST_RELEASE = """
send, dropped = lockd._connection.Connection.send, []
def drop(conn, kind, fields):
    if kind == lockd.wire.RELEASE and not dropped:
        dropped.append(fields)
    else:
        send(conn, kind, fields)
lockd._connection.Connection.send = drop
lockd._response_timer._MAX_TIMEOUTS = 1
with client.lock(name, background_release=True) as lock:
    lock.set_result("failed", exit_code=7)
"""


@contextlib.contextmanager
def stuck_release(token: int) -> Iterator[threading.Semaphore]:
    """Reject the release of a hold until the block ends. The semaphore counts the attempts."""
    send, attempts = Connection.send, threading.Semaphore(0)

    def reject(conn: Connection, kind: int, fields: wire.Fields) -> None:
        if kind == wire.RELEASE and token in fields:
            attempts.release()
            request_id, *_ = fields
            assert conn._on_message
            failure = [request_id, OVERLOADED, True, wire.SECOND // 5, ""]
            asyncio.get_running_loop().call_soon(conn._on_message, conn, wire.FAILURE, failure)
        else:
            send(conn, kind, fields)

    with without_loans(), mock.patch.object(Connection, "send", reject):
        yield attempts


class BackgroundTest(ClientTest):
    def test_release_ends_the_hold_without_waiting(self) -> None:
        lock = self.client.lock(self.name, slots=1, background_release=True)
        with stuck_release(lock.token):
            with lock:
                pass
            self.assertRaises(lockd.NotHeld, lock.check)
            self.assertTrue(self.other.check_token(self.name, lock.token))
        self.assertEqual(self.client.lock(self.name, slots=1, wait=0).previous_result.outcome, "succeeded")

    def test_later_calls_time_out_behind_the_release(self) -> None:
        client = lockd.Client(ttl=600, timeout=TIMEOUT)
        self.addCleanup(client.close)
        lock, held = client.lock(self.name, background_release=True), client.lock(self.name + "/held")
        leases = [client.lease(f"{self.name}/{number}", ttl=600) for number in range(3)]
        calls = {
            "get": lambda: client.get(self.name),
            "list": lambda: list(client.list(self.name)),
            "valid_tokens": lambda: client.valid_tokens(self.name, [1]),
            "watch": client.watch(self.name).__enter__,
            "set_value": lambda: held.set_value("v"),
            "nominate": held.nominate,
            "break_lock": lambda: client.break_lock(held.names[0], held.token),
            "at_least": lambda: client.lock(self.name + "/new", wait=0, at_least=600),
            "reentry": lambda: client.lock(*held.names, wait=0, parent=held, reentrant=True),
            "take_lease": lambda: client.take_lease(leases[0].ref, 600),
            "release of a lease": leases[1].release,
            "release": held.release,
        }
        with stuck_release(lock.token):
            lock.release()
            self.assertTrue(client.renew_lease(self.other.lease(self.name + "/other", ttl=600).ref, 600).held)
            leases[2].renew(600)
            for kind, call in calls.items():
                with self.subTest(kind), mock.patch.dict(vars(client._config), timeout=0.05):
                    self.assertRaises(lockd.Unavailable, call)
            self.assertIsNone(self.other.get(self.name + "/new"))
            self.assertTrue(self.other.check_token(leases[1].names[0], leases[1].token))
        wait_until(lambda: not self.other.get(*leases[1].names))

    def test_call_does_not_wait_for_a_later_release(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient(ttl=600, timeout=TIMEOUT) as client:
                first, second = [await client.lock(self.name + end, background_release=True) for end in "12"]
                with stuck_release(second.token):
                    await first.release()
                    read = asyncio.ensure_future(client.get(*first.names))
                    await asyncio.sleep(0)
                    await second.release()
                    self.assertIsNone(await read)

        asyncio.run(run())

    def test_release_of_a_reentry_blocks(self) -> None:
        outer = self.client.lock(self.name)
        inner = self.client.lock(self.name, parent=outer, reentrant=True, background_release=True)
        with stuck_release(inner.token) as attempts:
            release = ThreadPoolExecutor().submit(inner.release)
            for _ in range(2):
                self.assertTrue(attempts.acquire(timeout=TIMEOUT))
            self.assertFalse(release.done())
        release.result(TIMEOUT)

    def test_failure_is_logged(self) -> None:
        lock = self.client.lock(self.name, background_release=True)
        with self.assertLogs("lockd", "WARNING") as logs, stuck_release(lock.token) as attempts:
            lock.release()
            self.assertTrue(attempts.acquire(timeout=TIMEOUT))
            lock._grant.deadline.until = 0
            wait_until(lambda: logs.output)
        self.assertIn(f"background release of {self.name} failed", logs.output[0])

    def test_forked_child_does_not_wait_for_the_parent(self) -> None:
        lock = self.client.lock(self.name, background_release=True)
        with stuck_release(lock.token):
            lock.release()
            if not (pid := os.fork()):
                try:
                    os._exit(0 if self.client.get(self.name) else 1)
                finally:
                    os._exit(2)
            self.assertEqual(os.waitpid(pid, 0)[1], 0)

    def test_invalid_uses(self) -> None:
        self.assertRaises(lockd.Invalid, self.client.lease, self.name, ttl=600, background_release=True)
        self.assertRaises(lockd.InvalidType, self.client.lock, self.name, background_release="false")


class ExitTest(test_exit.ProgramTest):
    def test_exit_waits_for_the_release(self) -> None:
        endings = {"alone": "", "thread": "threading.Thread(target=time.sleep, args=[600], daemon=True).start()"}
        for kind, ending in endings.items():
            with self.subTest(kind):
                self.run_program(DROP_FIRST_RELEASE + ending)
                with self.client.lock(self.name, wait=0) as lock:
                    self.assertEqual(lock.previous_result, lockd.Result("failed", 7))
