"""Tests for renewed certificates and credentials.

The node requires a client certificate. TEST_CERTS is a directory with ca.crt, and with tls.crt and
tls.key in the subdirectories first, second and expired.
"""

import os
import socket
import subprocess
import tempfile
import textwrap
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import lockd
from lockd import _clock, _dialer, _log
from lockd._lookup import Lookup
from lockd._security import Security
from tests.support import TIMEOUT, wait_until

CERTS = Path(os.environ["TEST_CERTS"])


class ReloadTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.ca, self.cert, self.key = (self.dir / name for name in ("ca.crt", "tls.crt", "tls.key"))
        self.credential = self.dir / "credential"
        self.ca.write_bytes((CERTS / "ca.crt").read_bytes())
        # This is the layout of a Kubernetes secret.
        self.cert.symlink_to("data/tls.crt")
        self.key.symlink_to("data/tls.key")
        self.install("first")
        # A client uses the previous contents if a read is slow.
        patch = mock.patch("lockd._dialer.Lookup", lambda what, call, _, old: Lookup(what, call, TIMEOUT, old))
        patch.start()
        self.addCleanup(patch.stop)

    def install(self, version: str) -> None:
        (self.dir / "new").symlink_to(CERTS / version)
        (self.dir / "new").replace(self.dir / "data")

    def connect(self, timeout: float = TIMEOUT) -> lockd.Client:
        client = lockd.Client(ttl=600, timeout=timeout, ca_file=self.ca, cert_file=self.cert, key_file=self.key)
        self.addCleanup(client.close)
        return client

    def open_connection(self, client: lockd.Client) -> None:
        with client.watch(self.id()):
            pass

    def test_expired_certificate_is_named_and_replaced(self) -> None:
        self.install("expired")
        with self.assertLogs("lockd") as logs, ThreadPoolExecutor() as pool, self.connect() as client:
            lock = pool.submit(client.lock, self.id())
            wait_until(lambda: logs.output)
            self.assertIn(f"cert_file={self.cert} expired at 2020-03-04T05:06:07Z", logs.output[0])
            self.install("second")
            self.assertTrue(lock.result(TIMEOUT).held)

    def test_unusable_files_do_not_replace_the_previous_contents(self) -> None:
        client = self.connect()
        lock = client.lock(self.id())
        for file, contents in (
            (self.cert, (CERTS / "second/tls.crt").read_bytes()),
            (self.key, b""),
            (self.key, None),
            (self.ca, b"-----BEGIN CERT"),
            (self.ca, None),
        ):
            with self.subTest(file=file, contents=contents), self.assertLogs("lockd", "WARNING") as logs:
                file.unlink()
                if contents is not None:
                    file.write_bytes(contents)
                self.open_connection(client)
                self.open_connection(client)
                self.assertEqual([str(file) in line for line in logs.output], [True])
        self.assertTrue(client.check_token(self.id(), lock.token))

    def test_rejection_is_retried_just_after_a_change(self) -> None:
        client = self.connect()
        self.ca.write_bytes((CERTS / "second/tls.crt").read_bytes())  # loads, but verifies no node
        with mock.patch("lockd._security._SETTLING_TIME", TIMEOUT), ThreadPoolExecutor() as pool:
            lock = pool.submit(client.lock, self.id())
            wait_until(lambda: client._worker.engine.dialer.last_error)
            self.ca.write_bytes((CERTS / "ca.crt").read_bytes())
            self.assertTrue(lock.result(TIMEOUT).held)
        with mock.patch("lockd._security._SETTLING_TIME", 0):
            self.ca.write_bytes((CERTS / "second/tls.crt").read_bytes())
            self.assertRaises(lockd.Unauthenticated, self.open_connection, client)

    def test_variables_are_reread_after_a_change_of_directory(self) -> None:
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.dir)
        self.credential.write_text("old")
        with mock.patch.dict(
            os.environ, LOCKD_CERT="tls.crt", LOCKD_KEY="tls.key", LOCKD_CREDENTIAL_FILE=self.credential.name
        ):
            security = Security()
        os.chdir("/")
        context, _ = security.load()
        self.assertIs(security.load()[0], context)
        self.credential.write_text("")
        with self.assertLogs("lockd", "WARNING"):
            self.assertEqual(security.load()[1], b"old")
        self.credential.write_text("new\n")
        self.install("expired")
        self.assertEqual(security.load()[1], b"new")
        self.assertRegex(security.certificate_problem(), "LOCKD_CERT=.*expired")

    def test_pipe_is_read_once(self) -> None:
        with subprocess.Popen(["echo", "secret"], stdout=subprocess.PIPE) as echo:
            assert echo.stdout
            security = Security(credential_file=f"/dev/fd/{echo.stdout.fileno()}")
            self.assertEqual([security.load()[1] for _ in range(2)], [b"secret"] * 2)

    @unittest.skipUnless(hasattr(os, "memfd_create"), "repairing a file requires os.memfd_create")
    def test_files_that_were_pasted_or_written_on_windows(self) -> None:
        bundle = (CERTS / "expired/tls.crt").read_text().rstrip() + self.ca.read_text()
        self.ca.write_text(bundle, encoding="utf-16")
        key = textwrap.indent(self.key.read_text(), "  ").replace("\n", "\r")
        self.key.unlink()
        self.key.write_text(key, encoding="utf-8-sig")
        self.open_connection(self.connect())
        self.credential.write_text("secret\r\n", encoding="utf-16")
        self.assertEqual(Security(credential_file=self.credential).load()[1], b"secret")

    def test_invalid_settings(self) -> None:
        cases: list[tuple[str, dict[str, Any]]] = [
            ("ca_file=.*missing", {"ca_file": "missing"}),
            ("credential_file=.*missing", {"credential_file": "missing"}),
            ("cert_file=.*key_file=", {"cert_file": self.cert, "key_file": CERTS / "second/tls.key"}),
            ("key_file requires", {"key_file": self.key}),
            ("not its contents", {"cert_file": self.cert, "key_file": self.key.read_text()}),
            ("ca_file must be a path", {"ca_file": True}),
            ("tls=False", {"ca_file": self.ca, "tls": False}),
            ("use ca_file", {"tls": str(self.ca)}),
            ("mutually exclusive", {"credential": "a", "credential_file": self.ca}),
        ]
        for pattern, settings in cases:
            self.assertRaisesRegex(lockd.Invalid, pattern, lockd.Client, **settings)


class WarningTest(unittest.TestCase):
    def test_unreachable_cluster_is_reported_once_for_many_requests(self) -> None:
        with socket.socket() as unused, self.assertLogs("lockd", "WARNING") as logs:
            unused.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{unused.getsockname()[1]}"
            with (
                mock.patch.object(_dialer, "_WARNING_DELAY", 0),
                mock.patch.object(_log, "_FIRST_INTERVAL", TIMEOUT),
                lockd.Client(address, timeout=0.05) as client,
            ):
                for _ in range(3):
                    self.assertRaises(lockd.Unavailable, client.leader, "a")
                wait_until(lambda: logs.output or self.assertRaises(lockd.Unavailable, client.leader, "a"))
        self.assertEqual([address in line for line in logs.output], [True])

    def test_warning_is_repeated_at_a_limited_rate(self) -> None:
        warning = _log.RepeatedWarning("%d")
        with self.assertLogs("lockd") as logs:
            for second in range(140):
                with mock.patch.object(_clock, "monotonic", return_value=second):
                    warning.log(second)
        self.assertEqual([record.getMessage() for record in logs.records], ["0", "15", "75", "135"])
