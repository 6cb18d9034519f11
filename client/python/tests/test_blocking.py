import os
import pickle
import queue
import signal
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import lockd
from tests.support import TIMEOUT, ClientTest, break_hold, count_waiters, simulate_suspend, wait_until


class BlockingTest(ClientTest):
    def test_with_releases_after_an_exception(self) -> None:
        with self.assertRaises(KeyError), self.client.lock(self.name) as lock:
            self.assertTrue(self.other.check_token(self.name, lock.token))
            raise KeyError
        self.assertFalse(self.other.check_token(self.name, lock.token))
        self.assertEqual((lock.held, lock.lost, lock.valid_for), (False, None, 0))
        self.assertRaises(lockd.NotHeld, lock.check)
        lock.release()

    def test_with_raises_lost_if_client_is_closed(self) -> None:
        lock, lease = self.client.lock(self.name), self.other.lease(self.name + "/lease", ttl=600)
        for client, hold in ((self.client, lock), (self.other, lease)):
            with self.assertRaisesRegex(lockd.Lost, "closed"), hold:
                client.close()

    def test_threads_exclude_each_other(self) -> None:
        tokens = []

        def work(_: int) -> None:
            with self.client.lock(self.name) as lock:
                tokens.append(lock.token)
                tokens.extend(holder.token for holder in self.client.holders(self.name))

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(work, range(40)))
        self.assertEqual(tokens, sorted(2 * list(set(tokens))))
        self.assertEqual(len(tokens), 80)

    def test_parent_allows_reentry_and_detects_deadlock(self) -> None:
        with self.client.lock(self.name) as outer:
            with self.client.lock(self.name, parent=outer, reentrant=True) as inner:
                self.assertEqual(inner.token, outer.token)
            self.assertTrue(outer.held and self.client.check_token(self.name, outer.token))
            self.assertRaises(lockd.Deadlock, self.client.lock, self.name, parent=outer)
            self.assertRaises(lockd.Deadlock, self.other.lock, self.name, parent=outer)
        self.assertEqual(self.client.holders(self.name), [])

    def test_suspend_is_detected_immediately(self) -> None:
        lock = self.client.lock(self.name)
        with self.assertRaises(lockd.Lost), lock, simulate_suspend(600):
            held = lock.held
        self.assertFalse(held)
        self.assertGreater(self.client.lock(self.name).token, lock.token)

    def test_suspend_triggers_on_lost(self) -> None:
        errors: queue.Queue[lockd.Lost] = queue.Queue()
        self.client.lock(self.name).on_lost(errors.put)
        self.client.lease(self.name + "/lease", ttl=600).on_lost(errors.put)
        with simulate_suspend(600):
            reasons = {str(errors.get(timeout=TIMEOUT / 2)) for _ in range(2)}
        self.assertEqual(reasons, {"the cluster did not confirm the session in time", "the lease expired"})

    def test_forked_child_cannot_hold_or_release_parent_locks(self) -> None:
        lock = self.client.lock(self.name)
        if (child := os.fork()) == 0:
            try:
                signal.alarm(TIMEOUT)
                self.assertRaisesRegex(lockd.Lost, "forked", lock.check)
                self.assertTrue(lock.wait_ended())
                lock.release()
                self.assertRaises(lockd.NotAcquired, self.client.lock, self.name, wait=0)
                self.assertTrue(self.client.lock(self.name + "/child").held)
                self.client.close()
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertTrue(lock.held and self.client.check_token(self.name, lock.token))

    def test_forked_child_does_not_keep_parent_connection_open(self) -> None:
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        if (parent := os.fork()) == 0:
            try:
                os.close(writer)
                lockd.Client(ttl=600, grace=2).lock(self.name)
                if os.fork() == 0:
                    os.read(reader, 1)
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(parent, 0)[1], 0)
        self.assertTrue(self.client.lock(self.name, wait=TIMEOUT).held)

    def test_interrupt_cancels_wait(self) -> None:
        def interrupt() -> None:
            wait_until(lambda: count_waiters(self.name))
            signal.pthread_kill(main, signal.SIGINT)

        main = threading.get_ident()
        signal.signal(signal.SIGINT, signal.default_int_handler)
        self.other.lock(self.name)
        threading.Thread(target=interrupt).start()
        self.assertRaises(KeyboardInterrupt, self.client.lock, self.name)
        wait_until(lambda: not count_waiters(self.name))

    def test_on_breaking_runs_during_grace_period(self) -> None:
        errors: queue.Queue[lockd.Broken] = queue.Queue()
        with self.client.lock(self.name) as lock:
            lock.on_breaking(errors.put)
            break_hold(self.name, lock.token, grace=300)
            self.assertEqual(str(errors.get(timeout=TIMEOUT)), "hold broken by oncall: stuck")
            self.assertTrue(lock.breaking and 0 < lock.valid_for <= 300)

    def test_campaign_resigns_after_each_iteration(self) -> None:
        with self.other.observe(self.name) as leaders:
            self.assertIsNone(next(leaders))
            for number, lock in enumerate(self.client.campaign(self.name, "a")):
                lock.set_value("b")
                if number == 1:
                    break
            values = [leader and leader.value for _, leader in zip(range(6), leaders)]
        self.assertEqual(values, [b"a", b"b", None] * 2)
        self.assertIsNone(self.other.leader(self.name))

    def test_slow_reader_receives_all_events(self) -> None:
        names = [f"{self.name}/{number:02}" for number in range(64)]
        with self.other.watch(self.name, prefix=True) as events:
            for _ in range(5):
                self.client.lock(*names).release()
            self.assertEqual([next(events).kind for _ in range(640)], (["granted"] * 64 + ["ended"] * 64) * 5)
            threading.Thread(target=events.close).start()
            self.assertEqual(list(events), [])

    def test_lease_by_reference(self) -> None:
        first = self.client.lease(self.name, ttl=100)
        first.renew(300)
        self.assertGreater(first.valid_for, 100)
        second = self.other.renew_lease(first.ref + "\r\n", 100)
        self.other.release_lease(second.ref)
        self.assertRaises(lockd.NotHeld, first.renew, 100)
        self.assertFalse(first.held or second.held)

    def test_close_ends_the_thread(self) -> None:
        self.client.lock(self.name)
        self.client.close()
        wait_until(lambda: all(thread.name != "lockd" for thread in threading.enumerate()))
        self.assertRaises(lockd.Closed, self.client.lock, self.name)

    def test_bad_requests_leave_the_session_usable(self) -> None:
        lock = self.client.lock(self.name)
        for names in [(), ("",), ("a", "a"), ("a" * 513,), ("\udc80",)]:
            self.assertRaises(lockd.Invalid, self.client.lock, *names)
        invalid_options = {"wait": -1, "slots": 0, "priority": -1, "value": bytes(2 << 20)}
        for option, value in invalid_options.items():
            self.assertRaises(lockd.Invalid, self.client.lock, "a", **{option: value})
        self.assertRaises(lockd.Invalid, self.client.lease, "a", ttl=0)
        self.assertRaisesRegex(TypeError, "'blocking_timeout'.*wait", self.client.lock, "a", blocking_timeout=1)
        lock.release()

    def test_errors_can_be_pickled(self) -> None:
        for error in (lockd.NotAcquired(5, "a: held"), lockd.Broken("oncall", "stuck")):
            self.assertEqual(repr(pickle.loads(pickle.dumps(error))), repr(error))

    def test_unused_client_can_be_pickled(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            credential = Path(directory, "credential")
            credential.write_text("secret")
            copy = pickle.loads(pickle.dumps(lockd.Client(credential_file=credential)))
            credential.write_text("renewed")
            self.assertEqual(copy._config.security.load(), (None, b"renewed"))
        with pickle.loads(pickle.dumps(lockd.Client(timeout=TIMEOUT))) as client:
            self.assertTrue(client.lock(self.name).held)
