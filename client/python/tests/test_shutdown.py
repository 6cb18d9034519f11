"""Tests for shutdown, and for work that outlasts its client."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
import signal
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import lockd
from lockd import _commands, _parking, wire
from lockd._connection import Connection
from tests import test_exit
from tests.support import TIMEOUT, count_waiters, simulate_suspend, wait_until


@mock.patch("lockd._drain._CLOSE_WAIT", TIMEOUT)  # the machine may be busy
class ShutdownTest(test_exit.ProgramTest):
    def test_unused_client(self) -> None:
        self.assertTrue(self.client.shutdown() and self.client.shutdown(0))
        self.assertRaises(lockd.Closed, self.client.lock, self.name)

    def test_own_block_finishes_and_makes_nested_requests(self) -> None:
        job = lockd.run_once(self.name + "/job", at_least=0, client=self.client)(lambda: "done")
        ref = self.other.lease(self.name + "/other", ttl=600).ref
        with ThreadPoolExecutor(1) as pool:
            pool.submit(int).result()  # the thread must not inherit the context of the block
            with self.client.lease(self.name, ttl=600):
                self.assertFalse(self.client.shutdown(600))
                self.assertIsInstance(pool.submit(job).exception(), lockd.Closed)
                self.assertIsInstance(pool.submit(self.client.take_lease, ref, 600).exception(), lockd.Closed)
                self.assertEqual((job(), list(self.client.campaign(self.name + "/leader"))), ("done", []))
        self.assertTrue(self.client.shutdown(600))
        self.assertEqual(self.previous_outcome(), "succeeded")

    def test_wrapped_signal_handler_lets_the_interrupted_code_finish(self) -> None:
        handler = functools.partial(lambda client, *_: client.shutdown(600), self.client)
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, handler))
        lock = self.client.lock(self.name)
        signal.raise_signal(signal.SIGUSR1)
        self.assertRaises(lockd.Closed, self.client.lock, self.name + "/new")
        self.client.lock(self.name + "/nested", parent=lock).release()
        lock.release()
        self.assertTrue(self.client.shutdown(600))

    def test_exit_and_the_clients_block_complete_a_shutdown(self) -> None:
        for scope, hold in ("with client", "next(campaign)"), ("if True", "client.lock(name + '/main')"):
            output = self.run_program(f"""
                import signal
                entered, campaign, drain = threading.Event(), client.campaign(name + "/main"), client._worker.drain
                def work():
                    with client.lock(name):
                        entered.set()
                        while not drain._departed and not drain._ended_loops:
                            time.sleep(0.005)
                        client.get(name)
                signal.signal(signal.SIGTERM, lambda *_: (client.shutdown(600), sys.exit()))
                {scope}:
                    {hold}
                    threading.Thread(target=work, daemon=True).start()
                    entered.wait()
                    signal.raise_signal(signal.SIGTERM)
            """)
            self.assertEqual((output, self.previous_outcome()), ("", "succeeded"))
            self.wait_until_free("/main")

    def test_handle_that_was_passed_to_a_worker_is_awaited(self) -> None:
        output = self.run_program("""
            import asyncio
            threading.Timer(0.3, client.lock(name).release).start()
            print(client.shutdown(None))
            async def work(lock):
                await asyncio.sleep(0.3)
                await lock.release()
            async def main(client):
                task = asyncio.create_task(work(await client.lock(name)))
                print(await client.shutdown(None))
                await task
            asyncio.run(main(lockd.AsyncClient(ttl=600, timeout=60)))
        """)
        self.assertEqual(output, "True\nTrue\n")

    def test_clients_block_awaits_a_handle_that_was_passed_to_a_worker(self) -> None:
        with ThreadPoolExecutor() as pool, self.client:
            lock = self.client.lock(self.name)
            pool.submit(self.client.shutdown, None)
            wait_until(lambda: self.client._worker.lifecycle.has_shutdown)
            pool.submit(lock.wait_ended, 0.3).add_done_callback(lambda _: lock.release())
        self.assertIsNone(lock.lost)

    @mock.patch("lockd._commands.Release.start", autospec=True)
    def test_release_that_ends_with_its_session_is_reported(self, start: mock.Mock) -> None:
        def expire(release: _commands.Release) -> None:
            _commands.Command.start(release)
            if session := self.client._worker.engine.current_session:
                session.end("expired")

        start.side_effect = expire
        with self.assertLogs("lockd", "WARNING") as logs:
            with self.client.lock(self.name):
                self.client.shutdown(600)
            wait_until(lambda: logs.output)
        self.assertIn("is not confirmed", logs.output[0])

    @mock.patch("lockd._drain._WARNING_DELAY", 0)
    def test_wait_for_a_handle_is_reported(self) -> None:
        handle = self.client.lock(self.name)
        with self.assertLogs("lockd", "WARNING") as logs, self.client.lock(self.name + "/block"):
            self.client.shutdown(600)
            wait_until(lambda: logs.output)
            handle.release()
        self.assertEqual(
            logs.output, [f"WARNING:lockd:shutdown is waiting for locks that are not released: {self.name!r}"]
        )

    def test_end_of_a_campaign_just_before_the_close_is_silent(self) -> None:
        output = self.run_program("""
            import asyncio
            async def main(steps):
                async with lockd.AsyncClient(ttl=600, timeout=60) as candidate:
                    async for _ in candidate.campaign(name):
                        break
                    for _ in range(steps):
                        await asyncio.sleep(0)
            for steps in range(4):
                asyncio.run(main(steps))
                with client.lock(name) as lock:
                    print(lock.previous_result.outcome)
        """)
        self.assertEqual(output, "unknown\n" * 4)

    def test_timeout_keeps_each_lock_until_its_release(self) -> None:
        first = self.client.lock(self.name + "/first", delay=60, background_release=True)
        last = self.client.lock(self.name)
        self.assertFalse(self.client.shutdown(0))
        self.assertRaises(lockd.Lost, first.release, outcome="failed")
        self.assertEqual(self.other.lock(*first.names, wait=0).previous_result.outcome, "failed")
        self.assert_kept()
        self.assertRaises(lockd.Lost, last.release)
        self.assertEqual(self.other.holders(self.name), [])
        self.assertNotIn(self.client._worker.engine._session, _parking._descriptors.values())

    def test_sockets_of_expired_sessions_do_not_accumulate(self) -> None:
        self.client.lock(self.name)
        self.client.shutdown(0)
        with simulate_suspend(3600):
            self.other.lock(self.name + "/other")
            self.other.shutdown(0)
        self.assertEqual(list(_parking._descriptors.values()), [self.other._worker.engine._session])

    def test_close_cuts_a_shutdown_short(self) -> None:
        lock = self.client.lock(self.name)
        with ThreadPoolExecutor() as pool:
            drained = pool.submit(self.client.shutdown, None)
            wait_until(lambda: self.client._worker.lifecycle.has_shutdown)
            self.client.close()
        self.assertEqual((drained.result(), lock.held), (False, False))
        self.assert_kept()

    def test_close_warns_about_open_handles(self) -> None:
        self.client.lock(self.name)
        with self.assertLogs("lockd", "WARNING") as logs:
            self.client.close()
        (message,) = logs.output
        self.assertRegex(message, f"still held.*{self.name}")

    def test_close_under_work_states_its_origin(self) -> None:
        def check(end: Callable[[lockd.Client, lockd.Lock], object]) -> None:
            client = lockd.Client(ttl=600, timeout=TIMEOUT)
            lock = client.lock(self.name)
            with mock.patch.object(Connection, "send", autospec=True, side_effect=Connection.send) as send:
                end(client, lock)
            self.assertRaises(lockd.Lost, lock.release)
            *_, origin = next(c.args[2] for c in send.call_args_list if c.args[1] == wire.CLOSE_ON_DISCONNECT)
            self.assertRegex(origin, r"^127\.0\.0\.1:[1-9]")

        def close_in_block(client: lockd.Client, lock: lockd.Lock) -> None:
            lock.__enter__()
            client.close()

        check(lambda client, _: client.close())
        check(lambda client, _: client.shutdown(0))
        check(close_in_block)

    def test_exit_frees_the_locks_of_a_closed_client_behind_a_proxy(self) -> None:
        self.assert_freed_at_death(
            """
            message = lockd._parking._CloseOnDisconnect.message
            def through_proxy(*args):
                return ["192.0.2.1:1" if type(field) is str else field for field in message(*args)]
            lockd._parking._CloseOnDisconnect.message = through_proxy
            lockd._parking._EXIT_TIMEOUT = 60
            client.lock(name)
            client.close()
        """,
            closes_with_handle=True,
        )

    def test_cancellation_ends_the_wait(self) -> None:
        async def run() -> None:
            client = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
            lock = await client.lock(self.name)
            shutdown = asyncio.create_task(client.shutdown(None))
            await asyncio.sleep(0)
            shutdown.cancel()
            await lock.wait_ended()
            self.assertFalse(await client.shutdown())

        asyncio.run(run())
        self.assert_kept()

    def test_close_keeps_the_callers_lock_but_no_thread(self) -> None:
        with self.assertRaises(lockd.Lost), self.client.lock(self.name, delay=60):
            with mock.patch("lockd._worker._MAX_THREAD_WAIT", TIMEOUT):
                self.client.close()
            self.assertEqual([thread for thread in threading.enumerate() if "lockd" in thread.name], [])
            self.assert_kept()
        self.assertEqual(self.other.lock(self.name, wait=0).previous_result.outcome, "interrupted")

    def test_random_work_is_not_interrupted(self) -> None:
        def work(client: lockd.Client, rng: random.Random) -> None:
            with contextlib.suppress(lockd.Closed):
                while True:
                    with (
                        contextlib.suppress(lockd.NotAcquired, lockd.Unavailable),
                        client.lock(
                            self.name,
                            timeout=rng.choice([None, rng.uniform(0.0001, 0.005)]),
                            priority=rng.randrange(2),
                            at_most=rng.choice([None, 600]),
                            expect_every=rng.choice([None, None, 600]),
                            background_release=rng.random() < 0.5,
                        ) as lock,
                    ):
                        if rng.random() < 0.1:
                            client.shutdown(600)
                        self.assertTrue(self.other.check_token(self.name, lock.token))

        for seed in range(8):
            with self.subTest(seed=seed), ThreadPoolExecutor(4) as pool:
                client = lockd.Client(ttl=600, timeout=TIMEOUT)
                list(pool.map(work, [client] * 4, [random.Random(4 * seed + n) for n in range(4)]))
                self.assertTrue(client.shutdown(600))
                self.assertEqual((self.other.holders(self.name), count_waiters(self.name)), ([], 0))
