"""Tests for the end of a process, and for clients that are garbage collected."""

import gc
import os
import subprocess
import sys
import tempfile
import textwrap
import threading
from pathlib import Path

import lockd
from tests.support import NODE, TIMEOUT, ClientTest, count_waiters, wait_until

PREAMBLE = """
import atexit, multiprocessing, os, queue, sys, threading, time
name = sys.argv[1]
"""
CLIENT = """
import lockd
client = lockd.Client(ttl=600, timeout=60)
lockd._worker._EXIT_TIMEOUT = 60  # the machine may be busy
"""


class ProgramTest(ClientTest):
    def run_program(self, source: str, *args: str, before_import: str = "", status: int = 0) -> str:
        """Run a program that has a client and a lock name, and return its output."""
        with tempfile.TemporaryDirectory() as directory:
            program = Path(directory, "program.py")
            program.write_text(PREAMBLE + textwrap.dedent(before_import) + CLIENT + textwrap.dedent(source))
            result = subprocess.run(
                [sys.executable, "-B", program, self.name, *args],
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env={**os.environ, "PYTHONPATH": str(Path(lockd.__file__).parent.parent)},
                text=True,
                timeout=2 * TIMEOUT,
                check=False,
            )
        self.assertEqual(result.returncode, status, result.stdout)
        return result.stdout

    def held(self, *suffixes: str) -> list[bool]:
        return [bool(self.client.holders(self.name + suffix)) for suffix in suffixes or [""]]


class ExitTest(ProgramTest):
    def test_locks_are_released(self) -> None:
        for ending, status in (("", 0), ("raise KeyError", 1), ("sys.exit(3)", 3)):
            with self.subTest(ending):
                self.run_program(f"client.lock(name).on_lost(lambda _: os._exit(9))\n{ending}", status=status)
                self.assertEqual(self.held(), [False])

    def test_every_kind_of_client_releases_locks_but_not_leases(self) -> None:
        output = self.run_program("""
            import asyncio
            client.lease(name + "/lease", ttl=600)
            client.lock(name + "/minimum", at_least=600)
            lockd.Session([os.environ["LOCKD_ENDPOINTS"]], ttl=600).acquire(name + "/session")
            asyncio.run(lockd.AsyncClient(ttl=600).lock(name + "/async"))
        """)
        self.assertEqual((output, self.held("/lease", "/minimum")), ("", [True, True]))
        self.assertEqual(self.held("/session", "/async"), [False, False])

    def test_threads_and_atexit_handlers_finish_first(self) -> None:
        output = self.run_program(
            """
            lock = client.lock(name)
            atexit.register(report, "late")
            threading.Thread(target=lambda: (threading.main_thread().join(), report("thread"))).start()
            """,
            before_import="""
            def report(who):
                print(who, lock.held, bool(client.check_token(name, lock.token)))
            atexit.register(report, "early")
            """,
        )
        self.assertEqual(output, "thread True True\nlate True True\nearly True True\n")
        self.assertEqual(self.held(), [False])

    def test_lock_of_a_live_daemon_thread_is_kept(self) -> None:
        self.client.lock(self.name + "/busy")
        output = self.run_program("""
            parents, entered = queue.Queue(), threading.Event()
            def work():
                with client.lock(name + "/daemon", parent=parents.get()):
                    entered.set()
                    time.sleep(600)
            threading.Thread(target=work, daemon=True).start()
            threading.Thread(target=client.lock, args=[name + "/busy"], daemon=True).start()
            client.lock(name + "/main")
            parents.put(client.lock(name + "/parent"))
            finished = threading.Thread(target=client.lock, args=[name + "/finished"], daemon=True)
            finished.start()
            finished.join()
            entered.wait()
            while not client.get(name + "/busy").waiters:
                time.sleep(0.005)
        """)
        self.assertEqual(self.held("/daemon", "/parent", "/main", "/finished"), [True, True, False, False])
        self.assertEqual((output, count_waiters(self.name + "/busy")), ("", 0))

    def test_lock_is_kept_for_a_daemon_thread_that_started_under_it(self) -> None:
        output = self.run_program("""
            client.lock(name + "/before")
            lockd.Session([os.environ["LOCKD_ENDPOINTS"]], ttl=600).acquire(name + "/session")
            threading.Thread(target=time.sleep, args=[600], daemon=True).start()
            client.lock(name + "/after")
        """)
        self.assertEqual((output, self.held("/before", "/session", "/after")), ("", [True, True, False]))

    def test_lock_is_kept_for_a_leader_that_has_not_finished_yielding(self) -> None:
        output = self.run_program("""
            elected, yielded = threading.Event(), threading.Event()
            def lead():
                for leadership in client.campaign(name, yield_after=0):
                    elected.set()
                    leadership.wait_ended()
                    yielded.set()
                    time.sleep(600)
            threading.Thread(target=lead, daemon=True).start()
            elected.wait()
            threading.Thread(target=lambda: client.lock(name, priority=1), daemon=True).start()
            yielded.wait()
        """)
        self.assertEqual((output, self.held()), ("", [True]))

    def test_daemon_threads_do_not_observe_the_release(self) -> None:
        output = self.run_program("""
            def poll(is_held):
                while is_held():
                    time.sleep(0)
            acquired = threading.Event()
            for wait in (
                lambda: lock.wait_ended(),
                lambda: client.lock(name),
                lambda: poll(lambda: lock.held),
                lambda: poll(lambda: lock.valid_for),
                lambda: poll(lambda: not lock.check()),
            ):
                threading.Thread(target=lambda f=wait: (acquired.wait(), f(), os._exit(9)), daemon=True).start()
            lock = client.lock(name)
            acquired.set()
            while not client.get(name).waiters:
                time.sleep(0.005)
        """)
        self.assertEqual((output, self.held()), ("", [False]))

    def test_destructor_can_use_the_client(self) -> None:
        output = self.run_program("""
            class Owner:
                def __init__(self):
                    self.client, self.lock = client, client.lock(name)
                def __del__(self):
                    self.lock.release()
                    self.client.close()
                    print("closed")
            owner = Owner()
        """)
        self.assertEqual((output, self.held()), ("closed\n", [False]))

    def test_unresponsive_cluster_does_not_prevent_the_exit(self) -> None:
        output = self.run_program("""
            client.lock(name)
            lockd._worker._EXIT_TIMEOUT = 0.05
            lockd._connection.Connection.send = lambda *_: None
        """)
        self.assertRegex(output, f"exiting without a response from {NODE}")
        self.assertEqual(self.held(), [True])

    def test_forked_child_releases_only_its_own_locks(self) -> None:
        output = self.run_program("""
            lock = client.lock(name)
            if os.fork() == 0:
                client.lock(name + "/child")
                sys.exit()
            os.wait()
            print(bool(client.check_token(name, lock.token)), client.holders(name + "/child"))
        """)
        self.assertRegex(output, r"(^|\n)True \[\]\n$")

    def test_multiprocessing_child_releases_after_its_threads(self) -> None:
        output = self.run_program("""
            def report(lock):
                threading.main_thread().join()
                print(lock.held, flush=True)
            def child(thread):
                lock = client.lock(name + "/child", wait=0)
                if thread:
                    threading.Thread(target=report, args=[lock]).start()
            if __name__ == "__main__":
                lock = client.lock(name)
                for method, thread in ("fork", False), ("fork", True), ("forkserver", True), ("spawn", True):
                    process = multiprocessing.get_context(method).Process(target=child, args=[thread])
                    process.start()
                    process.join()
                    assert process.exitcode == 0 and not client.holders(name + "/child"), method
                assert client.check_token(name, lock.token)
        """)
        self.assertEqual(output.count("True\n"), 3, output)


class GarbageTest(ClientTest):
    def test_dropped_clients_close_their_threads_and_sockets(self) -> None:
        def resources() -> tuple[int, int]:
            gc.collect()
            return threading.active_count(), len(os.listdir("/dev/fd"))

        before = resources()
        for _ in range(3):
            with lockd.Client(timeout=TIMEOUT).lock(self.name) as lock:
                lock.on_lost(print)
            next(lockd.Client(timeout=TIMEOUT).watch(self.name, current=True))
            lockd.Session([NODE], ttl=TIMEOUT)
        del lock
        wait_until(lambda: resources() == before)

    def test_locks_and_watches_outlive_their_client(self) -> None:
        events = lockd.Client(timeout=TIMEOUT).watch(self.name).__enter__()
        kept = lockd.Client(ttl=600).lock(self.name)
        dropped = lockd.Client(ttl=600).lock(self.name + "/dropped")
        token, runner = dropped.token, dropped._worker._runner
        self.addCleanup(runner.close)
        del dropped
        gc.collect()
        checked = threading.Event()
        runner.call_soon(checked.set)  # runs after the check that the collection scheduled
        self.assertTrue(checked.wait(TIMEOUT))
        self.assertFalse(runner._closed)
        self.assertTrue(self.client.check_token(self.name + "/dropped", token))
        self.assertTrue(kept.held and next(events).token == kept.token)
        kept.release()
