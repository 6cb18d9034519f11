"""Tests of lockd.testing.Node. testing_test.go sets LOCKD_BINARY."""

from __future__ import annotations

import asyncio
import contextlib
import faulthandler
import os
import queue
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import lockd
from lockd import _config, _worker
from lockd.testing import Node

TIMEOUT = 60
HOUR = 3600
YEARLY = f"0 0 1 {(time.gmtime().tm_mon + 5) % 12 + 1} * UTC"

# The argument selects whether the fork server starts before or during the first test.
FORK_SERVER_PROGRAM = """
import multiprocessing, os, sys
import lockd
from lockd.testing import Node

preloaded = lockd.Client()

def read_tokens():
    from program import preloaded
    return [client.holders("job")[0].token for client in (preloaded, lockd.Client())]

def call(function, *args):
    with multiprocessing.get_context("forkserver").Pool(1) as pool:
        return pool.apply(function, args)

if __name__ == "__main__":
    multiprocessing.set_forkserver_preload(["program"])
    if sys.argv[1] == "before":
        call(int)
    for _ in range(2):
        with Node() as node:
            assert [node.hold("job").token] * 2 == call(read_tokens)
    assert call(os.getenv, "LOCKD_ENDPOINTS") == os.environ["LOCKD_ENDPOINTS"]
"""

faulthandler.dump_traceback_later(4 * TIMEOUT, exit=True)  # print a traceback if a test hangs


class IsolatedTest(unittest.TestCase):
    """Base class that makes a silent socket the default port, and fails if a client connects."""

    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        decoy = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.stack.callback(lambda: self.assertEqual(select.select([decoy], [], [], 0)[0], []))
        self.decoy = f"127.0.0.1:{decoy.getsockname()[1]}"
        self.stack.enter_context(mock.patch.object(_config, "_DEFAULT_PORT", decoy.getsockname()[1]))
        self.stack.enter_context(mock.patch.dict(os.environ, LOCKD_ENDPOINTS=self.decoy, LOCKD_HTTP=self.decoy))
        self.pool = self.stack.enter_context(ThreadPoolExecutor())

    def start_python(self, program: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-Buc", program]
        process = self.stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        self.stack.callback(process.kill)
        return process

    def read_line(self, process: subprocess.Popen[str]) -> str:
        assert process.stdout
        return str(process.stdout.readline()).strip()


class RedirectTest(IsolatedTest):
    def test_existing_clients_use_each_node(self) -> None:
        with mock.patch.dict(os.environ, LOCKD_TLS="true"):
            clients = [lockd.Client(), lockd.Client(self.decoy), lockd.Client("localhost")]
        for _ in range(2):
            with Node() as node:
                clients.append(lockd.Client(node.endpoint))
                for i, client in enumerate(clients):
                    self.assertEqual(client.lock(f"job/{i}", wait=0).token, node.client.holders(f"job/{i}")[0].token)
                clients[0].close()
            for client in clients:
                self.assertRaisesRegex(lockd.Closed, "test node has stopped", client.holders, "job")
                client.close()

    def test_other_endpoints_are_not_redirected(self) -> None:
        with socket.socket() as reserved, Node():
            reserved.bind(("127.0.0.1", 0))
            with lockd.Client(f"127.0.0.1:{reserved.getsockname()[1]}", timeout=0.05) as client:
                self.assertRaises(lockd.Unavailable, client.holders, "job")

    def test_run_once_runs_again_in_each_test(self) -> None:
        job = lockd.run_once("nightly", at_least=HOUR)(lambda: "ran")
        for _ in range(2):
            with Node():
                self.assertEqual([job(), job()], ["ran", None])
        self.assertRaises(lockd.Closed, job)

    def test_variables_are_replaced_and_restored(self) -> None:
        files = ("CACERT", "CERT", "KEY", "CREDENTIAL_FILE", "CONFIG", "TLS_CERT", "ACCESS_FILE")
        os.environ.update({f"LOCKD_{name}": "/missing" for name in files}, LOCKD_TLS="true", LOCKD_SERVER_NAME="prod")
        del os.environ["LOCKD_HTTP"]
        before = dict(os.environ)
        with Node() as node:
            token = node.hold("job").token
            self.assertEqual(lockd.Client().holders("job")[0].token, token)
            child = self.start_python("import lockd; print(lockd.Client().holders('job')[0].token)")
            self.assertEqual(self.read_line(child), str(token))
            command = [os.environ["LOCKD_BINARY"], "check-token", "job", str(token)]
            subprocess.run(command, check=True, capture_output=True)
        self.assertEqual(dict(os.environ), before)

    def test_children_of_a_fork_server_use_the_current_node(self) -> None:
        program = Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "program.py")
        program.write_text(FORK_SERVER_PROGRAM)
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(program.parent), *sys.path])}
        for start in ("before", "during"):
            subprocess.run([sys.executable, "-B", program, start], check=True, env=environment)

    def test_leftover_thread_reaches_no_cluster(self) -> None:
        with Node():
            self.pool.submit(int).result()
        job = self.pool.submit(lambda: lockd.Client(timeout=0.05).holders("job"))
        self.assertRaises(lockd.Closed, job.result)

    def test_nested_nodes(self) -> None:
        with Node() as outer:
            client = lockd.Client()
            lock = client.lock("job")
            with Node() as inner:
                self.assertEqual([len(c.holders("job")) for c in (client, inner.client, outer.client)], [0, 0, 1])
            self.assertEqual(os.environ["LOCKD_ENDPOINTS"], outer.endpoint)
            self.assertEqual(client.holders("job")[0].token, lock.token)

    def test_forked_child_uses_the_node_and_does_not_stop_it(self) -> None:
        client = lockd.Client()
        with Node() as node:
            client.lock("parent")
            if (pid := os.fork()) == 0:
                with contextlib.suppress(BaseException):
                    client.lease("child", ttl=HOUR)
                    node.close()
                    os._exit(0)
                os._exit(1)
            self.assertEqual(os.waitpid(pid, 0)[1], 0)
            self.assertEqual([lock.name for lock in client.list()], ["child", "parent"])


class NodeTest(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.node = self.stack.enter_context(Node())
        self.client = lockd.Client(ttl=HOUR / 12, timeout=HOUR)

    def test_hold(self) -> None:
        with self.node.hold("job"):
            self.assertRaises(lockd.NotAcquired, self.client.lock, "job", wait=0)
            self.assertIsNone(lockd.run_once("job", at_least=0)(lambda: "ran")())
        self.client.lock("job", wait=0)
        self.assertRaises(lockd.NotAcquired, self.node.hold, "job")

    def test_hold_simulates_a_replica(self) -> None:
        job = lockd.run_once("job", every=YEARLY, wait=0)(lambda: "ran")
        with self.node.hold("job"):
            self.assertRaises(lockd.Missed, job)
        self.node.hold("job", every=YEARLY).release(outcome="succeeded")
        self.assertIsNone(job())
        self.node.lose("job", timeout=0)
        self.assertEqual(job(), "ran")

    def test_lose_ends_only_the_named_holds_of_the_code_under_test(self) -> None:
        kept = [self.node.hold("job", shared=True), self.client.lock("other")]
        locks = [client.lock("job", shared=True) for client in (self.client, self.node.client)]
        self.node.lose("job")
        self.assertEqual([type(lock.lost) for lock in locks], [lockd.Broken] * 2)
        self.assertEqual([lock.held for lock in kept], [True, True])
        self.assertEqual([holder.token for holder in self.client.holders("job")], [kept[0].token])

    def test_lose_lease(self) -> None:
        lease = self.client.lease("job", ttl=HOUR)
        handles = [lease, self.node.client.renew_lease(lease.ref, HOUR)]
        self.node.lose("job")
        self.assertEqual([type(handle.lost) for handle in handles], [lockd.Broken] * 2)
        self.assertEqual(self.node.hold("job").previous, "broken")

    def test_lose_dropped_lease(self) -> None:
        with lockd.Client() as client:
            ref = client.lease("job", ttl=HOUR).ref
        self.node.lose("job")
        self.assertRaises(lockd.NotHeld, self.client.renew_lease, ref, HOUR)

    def test_lose_leadership(self) -> None:
        terms = self.stack.enter_context(contextlib.closing(self.client.campaign("leader")))
        first = next(terms)
        self.node.lose("leader")
        self.assertFalse(first.held)
        self.assertGreater(next(terms).token, first.token)

    def test_lose_waits_for_a_run_once_job(self) -> None:
        job = self.pool.submit(lockd.run_once("job", at_least=HOUR)(self.work_until_lost))
        self.node.lose("job", timeout=TIMEOUT)
        self.assertRaises(lockd.Broken, job.result)
        self.assertEqual(self.node.hold("job").previous, "broken")

    def test_lose_lets_a_finished_job_run_again(self) -> None:
        decorators = {
            "at_least": lockd.run_once("at_least", at_least=HOUR),
            "every": lockd.run_once("every", every=YEARLY),
        }
        for name, decorate in decorators.items():
            job = decorate(lambda: "ran")
            self.assertEqual((job(), job()), ("ran", None))
            self.node.lose(name, timeout=0)
            self.assertEqual(job(), "ran")

    def test_outage_names_its_cause(self) -> None:
        self.node.disconnect()
        with self.assertLogs("lockd") as logs, mock.patch("lockd._dialer._WARNING_DELAY", 0):
            while not logs.output:
                self.assertRaises(lockd.Unavailable, self.client.get, "job")
        self.assertIn("the test called disconnect()", logs.output[0])

    def test_lose_in_a_subprocess(self) -> None:
        child = self.start_python("import lockd; l = lockd.Client().lock('job'); l.wait_ended(); print(l.lost)")
        self.node.lose("job", timeout=TIMEOUT)
        self.assertIn("the test called lose()", self.read_line(child))

    def test_lose_fails_without_a_holder(self) -> None:
        self.node.hold("held")
        self.node.hold("finished", at_least=HOUR).release()
        for name in ("free", "held", "finished"):
            with self.assertRaisesRegex(AssertionError, f"'{name}': the code under test did not hold it within 0 s$"):
                self.node.lose(name, timeout=0)

    def test_holder_loses_before_the_next_grant(self) -> None:
        lease = self.client.lease("job", ttl=HOUR)
        overlapped = self.pool.submit(lambda: self.node.hold("job", wait=TIMEOUT) and lease.held)
        self.node.lose("job")
        self.assertFalse(overlapped.result())

    def test_requests_fail_until_reconnect(self) -> None:
        lock = self.client.lock("kept")  # the client now knows the advertised address
        self.node.disconnect()
        self.assertRaisesRegex(lockd.Unavailable, "within 0.1 s", self.client.lock, "job", wait=0)
        self.node.disconnect(timeout="10ms")
        job = lockd.run_once("job", at_least=HOUR)(lambda: 0)
        self.assertRaisesRegex(lockd.Unavailable, "within 0.01 s", job)
        self.assertEqual(self.client._worker.engine.dialer.addresses(), [self.node.endpoint])
        self.node.hold("other")
        self.node.reconnect()
        self.assertTrue(self.client.check_token("kept", lock.token))
        self.assertTrue(lock.held)

    def test_lose_while_disconnected_ends_the_session(self) -> None:
        other = self.client.lock("other")
        with self.assertRaisesRegex(lockd.Lost, "did not confirm the session"), self.client.lock("job"):
            self.node.disconnect()
            self.node.lose("job")
        self.assertFalse(other.held)
        self.node.hold("job")
        self.node.reconnect()
        self.client.lock("other", wait=TIMEOUT)

    def test_disconnect_applies_to_subprocesses(self) -> None:
        child = self.start_python(
            "import lockd; l = lockd.Client(ttl=1).lock('job'); print(); l.wait_ended(); print(l.lost)"
        )
        self.read_line(child)
        self.node.disconnect()
        self.assertIn("did not confirm the session", self.read_line(child))

    def test_close_while_disconnected_ends_holds_and_waits(self) -> None:
        lock = self.client.lock("job")
        self.node.disconnect(timeout=HOUR)
        waiter = self.pool.submit(self.client.lock, "job")
        self.node.close()
        self.assertFalse(lock.held)
        self.assertRaises(lockd.Closed, waiter.result)
        self.assertEqual(_worker._running, set())
        self.assertRaisesRegex(lockd.Closed, "has stopped", self.node.hold, "job")

    def test_invalid_arguments(self) -> None:
        self.assertRaises(lockd.Invalid, self.node.disconnect, timeout=0)
        self.assertRaises(lockd.Invalid, self.node.lose, "job", timeout="soon")
        self.assertRaises(lockd.InvalidType, self.node.lose, 1)
        self.assertRaises(lockd.InvalidType, self.node.hold, "job", blocking=False)

    def work_until_lost(self) -> None:
        lock = lockd.current_lock()
        assert isinstance(lock, lockd.Lock)
        lock.wait_ended()


class AsyncTest(IsolatedTest, unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.client = lockd.AsyncClient()
        self.node = self.stack.enter_context(Node())

    async def test_alose_cancels_a_task_that_has_not_started_yet(self) -> None:
        steps: queue.Queue[str] = queue.Queue()

        @lockd.run_once("job", at_least=HOUR)
        async def job() -> None:
            try:
                await asyncio.Event().wait()
            finally:
                steps.put("canceled")

        task = asyncio.create_task(job())
        await self.node.alose("job", timeout=TIMEOUT)
        self.assertEqual(steps.get_nowait(), "canceled")
        with self.assertRaises(lockd.Broken):
            await task

    async def test_blocking_methods_work_in_an_event_loop(self) -> None:
        with self.assertRaises(lockd.Broken):
            async with self.client.lock("job"):
                self.node.lose("job")
                await asyncio.Event().wait()
        self.node.hold("job")
        self.node.disconnect(timeout=0.01)
        with self.assertRaises(lockd.Unavailable):
            await self.client.holders("job")
        self.node.reconnect()
        self.assertEqual((await self.client.holders("job"))[0].identity, "lockd.testing")

    async def test_lose_recommends_alose(self) -> None:
        self.assertRaisesRegex(AssertionError, "use await alose", self.node.lose, "job", timeout=0)


class ProcessTest(IsolatedTest):
    def use_binary(self, script: str) -> None:
        binary = Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "lockd")
        binary.write_text(script)
        binary.chmod(0o700)
        os.environ["LOCKD_BINARY"] = str(binary)

    def test_binary_on_the_path(self) -> None:
        os.environ["PATH"] = os.path.dirname(os.environ.pop("LOCKD_BINARY"))
        with Node() as node:
            self.assertTrue(node.hold("job").held)

    def test_missing_binary(self) -> None:
        os.environ["LOCKD_BINARY"] = "/missing"
        self.assertRaisesRegex(FileNotFoundError, "LOCKD_BINARY=/missing is not an executable.*go install", Node)
        os.environ.update(LOCKD_BINARY="", PATH="/missing")
        self.assertRaisesRegex(FileNotFoundError, "not on the PATH.*go install", Node)

    def test_failed_start(self) -> None:
        for script, message in {
            "#!/bin/sh\necho 'out of memory' >&2; exit 3": r"exited with status 3\n.*\nout of memory",
            "not a program": "start .*lockd: .*Exec format error",
        }.items():
            self.use_binary(script)
            self.assertRaisesRegex(RuntimeError, message, Node)
            self.assertEqual(os.environ["LOCKD_ENDPOINTS"], self.decoy)

    def test_no_thread_is_left(self) -> None:
        before = set(threading.enumerate())
        with Node() as node:
            node.client.lock("job")
            node.lose("job")
        self.assertLessEqual(set(threading.enumerate()), before)

    def test_nodes_end_with_a_killed_test_process(self) -> None:
        # Each node inherits the write end of a FIFO, so the end of the FIFO shows their exit.
        fifo = Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "fifo")
        os.mkfifo(fifo)
        self.use_binary(f'#!/bin/sh\nexec 3>"{fifo}"\necho >&3\nexec "{os.environ["LOCKD_BINARY"]}" "$@"')
        child = self.start_python(
            "import lockd.testing, os, sys; node = lockd.testing.Node()\n"
            "if os.fork(): print(flush=True)\n"
            "sys.stdin.read(); os._exit(0)"
        )
        with fifo.open() as nodes:
            self.assertEqual(nodes.read(2), "\n\n")  # the node and the spare
            self.read_line(child)
            child.send_signal(signal.SIGKILL)
            self.assertEqual(nodes.read(), "")
