import os
import re
import socket
import tempfile
import unittest
from unittest import mock

import lockd
from lockd._config import parse_endpoint, read_endpoints
from lockd._security import Security


class SettingsTest(unittest.TestCase):
    def test_endpoint_parsing(self) -> None:
        with mock.patch.dict(os.environ, LOCKD_ENDPOINTS=" a:1, b ,[::1]:2,[::1],\r\n"):
            addresses = [parse_endpoint(endpoint) for endpoint in read_endpoints(None)]
        self.assertEqual(addresses, [("a", 1), ("b", 7400), ("::1", 2), ("::1", 7400)])
        self.assertEqual({parse_endpoint(url) for url in ("lockd://a", "HTTPS://a:7400/")}, {("a", 7400)})
        self.assertRaisesRegex(lockd.Invalid, "tls=False", lockd.Client, "tls://a", tls=False)
        self.assertTrue(lockd.Client("a,tls://b")._config.security.load()[0])
        for endpoint in ("redis://a:1", "http://a:1/v1", "lockd://u:p@a", "a:b", "a:70000", "a:", "::1", ""):
            self.assertRaisesRegex(lockd.Invalid, "endpoint", lockd.Client, endpoint)

    def test_ipv6_endpoint_requires_brackets(self) -> None:
        for endpoint, want in (
            ("fd00::1:7400", "[fd00::1]:7400"),
            ("fd00::1", "[fd00::1]:7400"),
            ("tls://2001:db8::a", "[2001:db8::a]:7400"),
        ):
            self.assertRaisesRegex(lockd.Invalid, re.escape(f"use brackets, as in {want}"), lockd.Client, endpoint)
        self.assertEqual(parse_endpoint("[fd00::1:7400]"), ("fd00::1:7400", 7400))

    def test_one_endpoint_with_a_user_name_is_an_error(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "without a user name", lockd.Client, ["me@a", "b"])

    def test_invalid_identity_variable(self) -> None:
        for value, cause in ("a\nb", "control character"), ("a" * 1025, "1024 bytes"), ("\udcff", "UTF-8"):
            with mock.patch.dict(os.environ, LOCKD_IDENTITY=value):
                self.assertRaisesRegex(lockd.Invalid, f"LOCKD_IDENTITY.*{cause}", lockd.Client)
                self.assertEqual(lockd.Client(identity="web")._config.identity, "web")

    def test_white_space_around_the_identity_variable_is_removed(self) -> None:
        for value, want in (" web\r", "web"), (" ", None):
            with mock.patch.dict(os.environ, LOCKD_IDENTITY=value):
                self.assertEqual(lockd.Client()._config.identity, want)

    def test_credential_file_with_bom_and_crlf(self) -> None:
        with (
            tempfile.NamedTemporaryFile(buffering=0) as file,
            mock.patch.dict(os.environ, LOCKD_CREDENTIAL_FILE=file.name),
        ):
            file.write("secret\r\n".encode("utf-8-sig"))
            self.assertEqual(Security().load(), (None, b"secret"))

    def test_errors_name_the_variable(self) -> None:
        for name in ("LOCKD_TLS", "LOCKD_CACERT", "LOCKD_CERT", "LOCKD_KEY", "LOCKD_CREDENTIAL_FILE"):
            with mock.patch.dict(os.environ, {name: "missing"}):
                self.assertRaisesRegex(lockd.Invalid, name, lockd.Client)

    def test_ttl_out_of_bounds(self) -> None:
        with lockd.Client(ttl=0.5) as client:
            self.assertRaisesRegex(lockd.Invalid, "(?i)ttl", client.lock, "a")

    def test_unreachable_node_raises_unavailable(self) -> None:
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{unused.getsockname()[1]}"
            with lockd.Client(address, timeout=0.05) as client:
                self.assertRaisesRegex(lockd.Unavailable, address, client.lock, "a", wait=0)
                self.assertRaisesRegex(lockd.Unavailable, address, client.leader, "a")
                self.assertRaisesRegex(lockd.Unavailable, address, client.watch("a").__enter__)
