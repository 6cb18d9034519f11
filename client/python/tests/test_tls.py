import os
import ssl
import sys
import unittest
from unittest import mock

import lockd
from lockd import _loan
from tests.support import TIMEOUT, wait_until

PEM = os.environ["TEST_PEM"]  # a self-signed certificate and its key


class TLSTest(unittest.TestCase):
    def test_from_the_environment(self) -> None:
        variables = {"LOCKD_CACERT": PEM, "LOCKD_CERT": PEM, "LOCKD_KEY": PEM, "LOCKD_SERVER_NAME": "example.com"}
        with (
            mock.patch.dict(os.environ, variables),
            lockd.Client(timeout=TIMEOUT) as client,
            client.watch("a") as events,
        ):
            self.assertEqual(client.lock("a").token, next(events).token)

    def test_closed_client_keeps_the_lock_of_its_block(self) -> None:
        client, other = (lockd.Client(ttl=600, timeout=TIMEOUT, ca_file=PEM, cert_file=PEM) for _ in range(2))
        self.addCleanup(other.close)
        with self.assertRaises(lockd.Lost), client.lock("block"):
            client.close()  # a TLS close_notify would count as the death of the process
            self.assertRaises(lockd.NotAcquired, other.lock, "block", wait=0.1)
        self.assertEqual(other.holders("block"), [])

    @unittest.skipUnless(_loan.is_supported() and sys.version_info >= (3, 11), "loans require epoll and Python 3.11")
    def test_caller_sends_its_own_requests(self) -> None:
        with lockd.Client(timeout=TIMEOUT, ca_file=PEM, cert_file=PEM) as client:

            def use_loan() -> object:
                with client.lock("lent", value=bytes(20_000)):  # the response has two records
                    self.assertEqual(client.holders("lent")[0].value, bytes(20_000))
                client.lock("lent").release()
                return (loan := client._worker.current_loan()) and loan.completed >= 2

            wait_until(use_loan)

    def test_unknown_authority(self) -> None:
        with lockd.Client(tls=True) as client:
            self.assertRaisesRegex(lockd.Unauthenticated, "certificate", client.lock, "a")

    def test_server_name_mismatch(self) -> None:
        with lockd.Client(tls=ssl.create_default_context(cafile=PEM), server_name="other.test") as client:
            self.assertRaisesRegex(lockd.Unauthenticated, "other.test", client.lock, "a")
