"""Tests for usage that worked in version 0.2.0 although it was not documented."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import queue
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import lockd
from tests.support import NODE, TIMEOUT, ClientTest, wait_until


class CompatibilityTest(ClientTest):
    def mode(self, **options: Any) -> str:
        with self.client.lock(self.name, **options):
            return self.client.holders(self.name)[0].mode

    def test_shared_accepts_any_true_value(self) -> None:
        with mock.patch("lockd._log._Log.warning") as warning:
            self.assertEqual([self.mode(shared=["reader"]), self.mode(shared=[])], ["shared", "exclusive"])
        warning.assert_not_called()
        for value in 3, "read":
            with self.assertLogs("lockd", "WARNING") as logs:
                self.assertEqual([self.mode(shared=value) for _ in range(2)], ["shared"] * 2)
            self.assertEqual([f"shared={value!r}" in line for line in logs.output], [True])

    @contextlib.contextmanager
    def assert_warns(self, text: str) -> Iterator[None]:
        with self.assertLogs("lockd", "WARNING") as logs:
            yield
        self.assertEqual([text in line for line in logs.output], [True], logs.output)

    def identity(self, **settings: Any) -> str:
        with lockd.Client(timeout=TIMEOUT, **settings) as client, client.lock(self.name):
            return client.holders(self.name)[0].identity

    def test_true_is_one_second(self) -> None:
        with self.assert_warns("ttl=True"):
            self.assertEqual(lockd.Client(ttl=True)._config.ttl, 10**9)
        with self.assert_warns("delay=True"):
            self.assertEqual(self.mode(delay=True), "exclusive")
        with self.assert_warns("timeout=True"):
            self.assertEqual(lockd.Client(timeout=True)._config.timeout, 1)

    def test_settings_without_an_effect_are_ignored(self) -> None:
        default, lock = self.identity(), self.client.lock(self.name + "/callback")
        with self.assert_warns("server_name"):
            self.assertEqual(self.identity(server_name=7, credential=memoryview(b"")), default)
        with self.assert_warns("user name"):
            self.assertEqual(self.identity(endpoints=["me@127.0.0.1", NODE]), default)
        for name, value in ("LOCKD_IDENTITY", "a\n"), ("LOCKD_IDENTITY", "a" * 1025), ("LOCKD_KEY", "-----BEGIN"):
            with self.subTest(name), mock.patch.dict(os.environ, {name: value}), self.assert_warns(name):
                self.assertEqual(self.identity(), default)
        disabled: Any = False
        with self.assert_warns("callback"):
            lock.on_lost(disabled)

    def test_tls_as_text_enables_tls(self) -> None:
        settings: Any = {"tls": "false", "server_name": b"lockd"}
        with self.assert_warns("tls='false'"):
            security = lockd.Client(**settings)._config.security
        self.assertEqual((bool(security.load()[0]), security.server_name), (True, "lockd"))

    def test_wait_true_has_no_limit(self) -> None:
        with ThreadPoolExecutor() as pool:
            with self.other.lock(self.name):
                mode = pool.submit(self.mode, wait=True)
                wait_until(lambda: mode.done() or getattr(self.other.get(self.name), "waiters", None))
                info = self.other.get(self.name)
            self.assertEqual(mode.result(TIMEOUT), "exclusive")
        self.assertEqual(info and [waiter.expires_in for waiter in info.waiters], [None])

    def test_lease_without_ttl_is_a_lock(self) -> None:
        client: Any = self.client
        with self.assertLogs("lockd", "WARNING") as logs, client.lease(self.name, ttl=None):
            self.assertIsNone(client.holders(self.name)[0].expires_in)
        self.assertIn("ttl=None", logs.output[0])
        self.assertIsNone(client.get(self.name))

    def test_callback_may_be_none_or_async(self) -> None:
        losses: queue.Queue[lockd.Lost] = queue.Queue()

        async def on_lost(lost: lockd.Lost) -> None:
            await asyncio.sleep(0)
            losses.put(lost)

        lock: Any = self.client.lock(self.name)
        lock.on_breaking(None)
        lock.on_lost(None)
        lock.on_lost(on_lost)
        self.client.close()
        self.assertIn("closed", str(losses.get(timeout=TIMEOUT)))

    def test_tls_accepts_any_true_value(self) -> None:
        def uses_tls(tls: Any) -> bool:
            return lockd.Client(tls=tls)._config.security.load()[0] is not None

        with self.assertLogs("lockd", "WARNING") as logs:
            self.assertTrue(uses_tls("require"))
        self.assertIn("tls='require'", logs.output[0])
        with mock.patch.dict(os.environ, LOCKD_CACERT=__file__), mock.patch("ssl.create_default_context") as create:
            self.assertTrue(uses_tls(os.environ["LOCKD_CACERT"]))
        create.assert_called_once()

    def test_unused_client_can_be_pickled(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            credential = Path(directory, "credential")
            credential.write_text("secret")
            copy = pickle.loads(pickle.dumps(lockd.Client(credential_file=credential)))
            credential.write_text("renewed")
            self.assertEqual(copy._config.security.load(), (None, b"renewed"))
        with pickle.loads(pickle.dumps(lockd.Client(timeout=TIMEOUT))) as client:
            self.assertTrue(client.lock(self.name).held)

    def test_elections_use_the_methods_of_a_subclass(self) -> None:
        def prefixed(base: Any) -> Any:
            def lock(self: Any, name: str, value: bytes) -> Any:
                return base.lock(self, "app/" + name, value=value)

            def holders(self: Any, name: str) -> Any:
                return base.holders(self, "app/" + name)

            def leader(self: Any, name: str) -> Any:
                return base.leader(self, "app/" + name)

            return type("Prefixed", (base,), {"lock": lock, "holders": holders, "leader": leader})(timeout=TIMEOUT)

        with prefixed(lockd.Client) as client:
            for leadership in client.campaign(self.name):
                self.assertEqual(leadership.names, ("app/" + self.name,))
                self.assertEqual(client.leader(self.name).token, leadership.token)
                break

        async def run() -> None:
            async with prefixed(lockd.AsyncClient) as client:
                campaign = client.campaign(self.name)
                leadership = await campaign.__anext__()
                self.assertEqual(leadership.names, ("app/" + self.name,))
                self.assertEqual((await client.leader(self.name)).token, leadership.token)
                await campaign.aclose()

        asyncio.run(run())
