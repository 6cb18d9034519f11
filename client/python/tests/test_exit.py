"""Tests for the end of a process, and for clients that are garbage collected."""

import asyncio
import contextlib
import gc
import os
import subprocess
import sys
import tempfile
import textwrap
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import lockd
from lockd._lifecycle import Phase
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
WORK = """
import _thread, concurrent.futures, signal
started = threading.Event()
def work():
    started.set()
    time.sleep(600)
def interrupt_the_exit():
    started.wait()
    sys.stderr = None  # Python reports the interruption
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    def interrupt():
        os.kill(os.getpid(), signal.SIGTERM)
    threading._register_atexit(interrupt)
"""
# Pauses in a destructor, after the interpreter has stopped its threads, until the input ends.
LAST_DESTRUCTOR = """
import posix  # eventlet patches os
class Last:
    def __del__(self, write=posix.write, read=posix.read):
        write(1, b"finalizing\\n")
        read(0, 1)
sys.last_destructor = Last()
"""
# Programs that exit while a thread may be working under their lock.
THREADS = {
    "own": """
        threading.Thread(target=lambda: (client.lock(name), work()), daemon=True).start()
        started.wait()
    """,
    "earlier": """
        threading.Thread(target=work, daemon=True).start()
        client.lock(name)
    """,
    "low-level": """
        with client:
            client.lock(name)
            _thread.start_new_thread(work, ())
            started.wait()
            sys.exit()
    """,
    "interrupted": """
        client.lock(name)
        threading.Thread(target=work).start()
        interrupt_the_exit()
    """,
    "pool": """
        pool = concurrent.futures.ThreadPoolExecutor(1)
        pool.submit(int).result()
        client.lock(name)
        pool.submit(work)
        interrupt_the_exit()
    """,
    "log handler": """
        import logging
        logging.getLogger("lockd").addFilter(lambda _: client.lock(name) and work())
        lockd._engine._MAX_BLOCK_WAIT = 0
        with client:
            lockd._log.log.warning("call the filter")
            started.wait()
            sys.exit()
    """,
    "with": """
        with client:
            client.lock(name)
            threading.Thread(target=work, daemon=True).start()
            sys.exit()
    """,
    "replaced": """
        try:
            with client:
                client.lock(name)
                threading.Thread(target=work, daemon=True).start()
                try:
                    sys.exit()
                finally:
                    raise KeyError
        except KeyError:
            pass
    """,
    "asyncio": """
        import asyncio
        async def main():
            with client:
                client.lock(name)
                threading.Thread(target=work, daemon=True).start()
                asyncio.get_running_loop().call_soon(sys.exit)
                await asyncio.sleep(600)
        asyncio.run(main())
    """,
}


class ProgramTest(ClientTest):
    def start_program(self, source: str, *args: str, before_import: str = "") -> "subprocess.Popen[str]":
        """Start a program that has a client and a lock name."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        program = Path(directory.name, "program.py")
        program.write_text(PREAMBLE + textwrap.dedent(before_import) + CLIENT + textwrap.dedent(source))
        process = subprocess.Popen(
            [sys.executable, "-B", program, self.name, *args],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, "PYTHONPATH": str(Path(lockd.__file__).parent.parent)},
            text=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def run_program(self, source: str, *args: str, before_import: str = "", status: int = 0) -> str:
        """Run such a program, and return its output."""
        process = self.start_program(source, *args, before_import=before_import)
        output, _ = process.communicate(timeout=2 * TIMEOUT)
        self.assertEqual(process.returncode, status, output)
        return output

    def assert_freed_at_death(
        self,
        source: str,
        before_import: str = "",
        before_death: Callable[[], None] = lambda: None,
        closes_with_handle: bool = False,
    ) -> None:
        process = self.start_program(LAST_DESTRUCTOR + textwrap.dedent(source), before_import=before_import)
        assert process.stdout
        if closes_with_handle:
            self.assertIn("still held", process.stdout.readline())
        self.assertEqual(process.stdout.readline(), "finalizing\n")
        self.assert_kept()
        before_death()
        self.assertEqual((process.communicate(timeout=TIMEOUT)[0], process.returncode), ("", 0))
        self.wait_until_free()

    def assert_kept(self) -> None:
        for _ in range(3):  # lets any release take effect
            self.other.lock(self.name + "/barrier").release()
        self.assertTrue(self.other.holders(self.name))

    def wait_until_free(self, *suffixes: str) -> None:
        wait_until(lambda: not any(self.held(*suffixes)))

    def previous_outcome(self, suffix: str = "") -> str:
        with self.other.lock(self.name + suffix, wait=TIMEOUT) as lock:
            return lock.previous_result.outcome

    def held(self, *suffixes: str) -> list[bool]:
        return [bool(self.client.holders(self.name + suffix)) for suffix in suffixes or [""]]


class ExitTest(ProgramTest):
    def test_locks_are_released(self) -> None:
        for ending, status in (("", 0), ("raise KeyError", 1), ("sys.exit(3)", 3)):
            with self.subTest(ending):
                self.run_program(f"client.lock(name).on_lost(lambda _: os._exit(9))\n{ending}", status=status)
                self.assertEqual(self.previous_outcome(), "interrupted" if status == 1 else "unknown")

    def test_running_blocks_are_signaled_if_there_is_a_child_process(self) -> None:
        source = """
            import asyncio
            lockd._worker._CALLBACK_TIMEOUT, entered = 60, threading.Barrier(2)
            async def stop():
                await asyncio.sleep(0.1)
                print("stopped")
            def blocking():
                with client.lock(name) as lock:
                    lock.on_lost(stop)
                    entered.wait()
                    lock.wait_ended()
            async def task():
                async with lockd.AsyncClient(ttl=600, timeout=60).lock(name) as lock:
                    lock.on_lost(stop)
                    entered.wait()
                    await asyncio.sleep(600)
            client.lock(name + "/handle").on_lost(lambda: os._exit(9))
            work = blocking if sys.argv[2] == "blocking" else lambda: asyncio.run(task())
            threading.Thread(target=work, daemon=True).start()
            entered.wait()
        """
        self.assertEqual((self.run_program(source, "blocking"), self.previous_outcome()), ("", "interrupted"))
        source = textwrap.dedent(source) + 'os.posix_spawnp("true", ["true"], {})'
        for kind in "blocking", "task":
            self.assertEqual((self.run_program(source, kind), self.previous_outcome()), ("stopped\n", "interrupted"))

    def test_callback_signals_end_the_exit_only_after_a_real_loss(self) -> None:
        source = """
            import _thread, signal
            lockd._worker._CALLBACK_TIMEOUT, entered = 60, threading.Event()
            def reject(*_):
                raise PermissionError
            os.waitid = reject
            def stop():
                exec(sys.argv[2])
                time.sleep(0.1)
                print("stopped")
            def work():
                with client.lock(name) as lock:
                    lock.on_lost(stop)
                    entered.set()
                    lock.wait_ended()
            handle = client.lock(name + "/handle")
            threading.Thread(target=work, daemon=True).start()
            entered.wait()
        """
        kill = "os.kill(os.getpid(), signal.SIGTERM)"
        self.assertEqual(self.run_program(source, f"_thread.interrupt_main(); {kill}"), "stopped\n")
        handler = "import signal; signal.signal(signal.SIGTERM, lambda *_: (os.write(1, b'handled'), sys.exit(3)))"
        self.assertIn("handled", self.run_program(source, kill, before_import=handler))
        self.run_program(source, f"handle._grant.end(handle._grant.deadline.error); {kill}", status=-15)

    def test_signaled_block_keeps_its_lock_and_its_lock_delay(self) -> None:
        self.assert_signaled_block_keeps_lock_delay()

    def test_repeated_request_keeps_the_lock_delay(self) -> None:
        # The first request would race with the repeated one at the death, and usually win.
        self.assert_signaled_block_keeps_lock_delay("""
            import lockd._engine
            async def send_nothing(*args):
                pass
            lockd._engine.Engine._close_on_disconnect = send_nothing
        """)

    def assert_signaled_block_keeps_lock_delay(self, setup: str = "") -> None:
        source = """
            os.posix_spawnp("true", ["true"], {})
            entered, closed = threading.Event(), threading.Event()
            repeat_request = lockd._parking.prepare_exit
            lockd._parking.prepare_exit = lambda abnormal: closed.wait() and repeat_request(abnormal)
            def stop(lock):
                try:
                    lock.release()
                finally:
                    client.close()
                    closed.set()
                    time.sleep(600)
            def work():
                with client.lock(name, delay=60, background_release=True) as lock:
                    lock.on_lost(lambda: stop(lock))
                    entered.set()
                    lock.wait_ended()
            threading.Thread(target=work, daemon=True).start()
            entered.wait()
        """
        self.assert_freed_at_death(textwrap.dedent(setup) + textwrap.dedent(source))
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_lock_delay_applies(self) -> None:
        self.run_program("""
            lockd.wire.MAX_FINAL_RELEASES = 3
            client.lock(name + "/plain").set_result("failed")
            client.lock(name, parent=client.lock(name, delay=60), reentrant=True)
        """)
        self.assertEqual(self.previous_outcome("/plain"), "failed")
        self.wait_until_free()
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_lock_delay_applies_to_a_hold_that_does_not_fit_in_the_request(self) -> None:
        self.run_program("lockd.wire.MAX_FINAL_RELEASES = 0; client.lock(name, delay=60)")
        self.wait_until_free()
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_forked_child_does_not_keep_a_parked_socket_open(self) -> None:
        process = self.start_program("""
            with client.lock(name):
                client.close()
                if os.fork() == 0:
                    os.read(0, 1)
                os._exit(0)
        """)
        self.assertEqual((process.wait(TIMEOUT), self.previous_outcome()), (0, "interrupted"))

    def test_every_kind_of_client_releases_locks_but_not_leases(self) -> None:
        output = self.run_program("""
            import asyncio
            client.lease(name + "/lease", ttl=600)
            client.lock(name + "/minimum", at_least=600)
            lockd.Client(ttl=600).lock(name + "/dropped")
            asyncio.run(lockd.AsyncClient(ttl=600).lock(name + "/async"))
        """)
        self.assertEqual((output, self.held("/lease", "/minimum")), ("", [True, True]))
        self.wait_until_free("/dropped", "/async")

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
        self.wait_until_free()

    def test_locks_are_freed_at_death_whatever_threads_are_alive(self) -> None:
        prefix = self.name
        for kind, source in {"none": "client.lock(name)", **THREADS}.items():
            with self.subTest(kind):
                self.name = f"{prefix}/{kind}"
                closes = kind in ("low-level", "with", "replaced", "asyncio")
                self.assert_freed_at_death(WORK + textwrap.dedent(source), closes_with_handle=closes)

    def test_waits_are_canceled_before_the_locks_are_freed(self) -> None:
        self.client.lock(self.name + "/busy")
        self.assert_freed_at_death(
            """
            client.lock(name)
            threading.Thread(target=client.lock, args=[name + "/busy"], daemon=True).start()
            while not client.get(name + "/busy").waiters:
                time.sleep(0.005)
        """,
            before_death=lambda: self.assertEqual(count_waiters(self.name + "/busy"), 0),
        )

    def test_lock_is_kept_for_a_leader_that_has_not_finished_yielding(self) -> None:
        self.assert_freed_at_death("""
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
        self.assertEqual(self.previous_outcome(), "interrupted")

    def test_daemon_threads_do_not_observe_the_exit(self) -> None:
        self.client.lock(self.name)
        output = self.run_program("""
            def wait():
                try:
                    client.lock(name)
                finally:
                    os._exit(9)
            threading.Thread(target=wait, daemon=True).start()
            while not client.get(name).waiters:
                time.sleep(0.005)
        """)
        self.assertEqual((output, count_waiters(self.name)), ("", 0))

    def test_loss_during_the_exit_is_signaled(self) -> None:
        output = self.run_program("""
            import asyncio
            ready, seen, leases = threading.Barrier(3), queue.SimpleQueue(), lockd.AsyncClient(ttl=600)
            async def work():
                async with leases.lease(name + "/lease", ttl=600):
                    waiter = asyncio.create_task(leases.lock(name))
                    while not (await leases.get(name)).waiters:
                        pass
                    ready.wait()
                    try:
                        await asyncio.sleep(600)
                    finally:
                        seen.put("body")
            def monitor():
                ready.wait()
                seen.put(lock.wait_ended() and "wait")
            def lose():
                now = lockd.wire.now
                lockd.wire.now = lambda: now() + 600 * lockd.wire.SECOND
                print(sorted(seen.get(timeout=60) for _ in range(3)))
            lock = client.lock(name)
            lock.on_lost(lambda _: seen.put("callback"))
            threading.Thread(target=asyncio.run, args=[work()], daemon=True).start()
            threading.Thread(target=monitor, daemon=True).start()
            ready.wait()
            lockd._log.flush_at_exit = lose  # the last step of the exit
        """)
        self.assertEqual(output, "['body', 'callback', 'wait']\n")

    def test_pending_log_records_are_written(self) -> None:
        output = self.run_program("""
            import logging
            exiting = threading.Event()
            atexit.register(exiting.set)
            logging.basicConfig(format="%(message)s")
            logging.getLogger("lockd").addFilter(lambda _: exiting.wait())
            lockd._log._EXIT_TIMEOUT = 60
            client.lock(name)
            lockd._log.log.warning("pending record")
        """)
        self.assertIn("pending record", output)

    def test_blocked_log_handler_does_not_prevent_the_exit(self) -> None:
        self.run_program("""
            import logging
            class Handler(logging.Handler):
                def emit(self, record):
                    entered.set()
                    time.sleep(600)
            entered = threading.Event()
            logging.getLogger().addHandler(Handler())
            lockd._log._EXIT_TIMEOUT = 0.01
            client.lock(name)
            lockd._log.log.warning("call the handler")
            entered.wait()
        """)
        self.wait_until_free()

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
        self.assertEqual(output, "closed\n")
        self.wait_until_free()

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
            client.lock(name + "/child", wait=60).release()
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
                if thread == "outlives finalizers":  # the order of older Python versions
                    multiprocessing.util._exit_function()
            if __name__ == "__main__":
                lock = client.lock(name)
                cases = ("fork", False), ("fork", True), ("forkserver", True), ("spawn", True)
                for method, thread in *cases, ("fork", "outlives finalizers"):
                    process = multiprocessing.get_context(method).Process(target=child, args=[thread])
                    process.start()
                    process.join()
                    assert process.exitcode == 0 , method
                    client.lock(name + "/child", wait=60).release()
                assert client.check_token(name, lock.token)
        """)
        self.assertEqual(output.count("True\n"), 4, output)


class CloseTest(ClientTest):
    def test_lock_is_released_after_the_block_of_another_task(self) -> None:
        async def run() -> None:
            client, entered, held = lockd.AsyncClient(ttl=600, timeout=TIMEOUT), asyncio.Event(), list[bool]()

            async def work() -> None:
                async with client.lock(self.name) as lock:
                    try:
                        entered.set()
                        await asyncio.Event().wait()
                    finally:
                        held.extend(bool(self.other.check_token(self.name, lock.token)) for _ in range(10))

            task = asyncio.create_task(work())
            await entered.wait()
            await client.aclose()
            self.assertEqual((held, self.other.holders(self.name)), ([True] * 10, []))
            with self.assertRaises(lockd.Lost):
                await task

        with mock.patch("lockd._engine._MAX_BLOCK_WAIT", TIMEOUT):
            asyncio.run(run())

    def test_lock_of_an_unfinished_block_is_released_at_its_end(self) -> None:
        entered, closed = threading.Barrier(3), threading.Event()
        parent = self.client.lock(self.name + "/parent")

        def work() -> None:
            with self.client.lock(self.name + "/block", parent=parent):
                entered.wait()
                closed.wait()

        def lead() -> None:
            for _ in self.client.campaign(self.name + "/leader"):
                entered.wait()
                closed.wait()

        with ThreadPoolExecutor() as pool, mock.patch("lockd._engine._MAX_BLOCK_WAIT", 0):
            worker, _ = pool.submit(work), pool.submit(lead)
            entered.wait()
            self.client.close()
            self.assertRaises(lockd.Lost, parent.release)
            names = [lock.name.removeprefix(self.name) for lock in self.other.list(self.name)]
            closed.set()
        self.assertIsInstance(worker.exception(), lockd.Lost)
        self.assertEqual(names, ["/block", "/leader", "/parent"])
        self.assertEqual(list(self.other.list(self.name)), [])


class GarbageTest(ClientTest):
    def test_dropped_clients_close_their_threads_and_sockets(self) -> None:
        def resources() -> set[object]:
            gc.collect()
            found: set[object] = set(threading.enumerate())
            for fd in map(int, os.listdir("/dev/fd")):
                with contextlib.suppress(OSError):  # the descriptor has been closed since
                    found.add((fd, os.fstat(fd).st_ino))
            return found

        before = resources()  # it can include threads of the previous test that are about to end
        for _ in range(3):
            with lockd.Client(timeout=TIMEOUT).lock(self.name) as lock:
                lock.on_lost(print)
            next(lockd.Client(timeout=TIMEOUT).watch(self.name, current=True))
        del lock
        wait_until(lambda: resources() <= before)

    def test_locks_and_watches_outlive_their_client(self) -> None:
        events = lockd.Client(timeout=TIMEOUT).watch(self.name).__enter__()
        kept = lockd.Client(ttl=600).lock(self.name)
        dropped = lockd.Client(ttl=600).lock(self.name + "/dropped")
        token, runner = dropped.token, dropped._worker._runner
        self.addCleanup(lambda: runner.close().result())
        del dropped
        gc.collect()
        checked = threading.Event()
        runner.call_soon(checked.set)  # runs after the check that the collection scheduled
        self.assertTrue(checked.wait(TIMEOUT))
        self.assertEqual(runner.engine.lifecycle.phase, Phase.OPEN)
        self.assertTrue(self.client.check_token(self.name + "/dropped", token))
        self.assertTrue(kept.held and next(events).token == kept.token)
        kept.release()

    def test_dropped_client_does_not_release_a_lock_at_its_loss(self) -> None:
        lock = lockd.Client(ttl=600).lock(self.name)
        runner = lock._worker._runner
        self.addCleanup(lambda: runner.close().result())
        self.other.break_lock(self.name, lock.token)
        self.assertTrue(lock.wait_ended(TIMEOUT))
        with mock.patch("lockd._worker._IDLE_CHECK_INTERVAL", 600):
            del lock
            gc.collect()
            checked = threading.Event()
            runner.call_soon(checked.set)
            self.assertTrue(checked.wait(TIMEOUT))
        self.assertEqual(runner.engine.lifecycle.phase, Phase.OPEN)
