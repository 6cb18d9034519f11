"""Tests for short leases and delayed releases, in addition to the shared scenarios."""

from __future__ import annotations

import asyncio
from unittest import mock

import lockd
from lockd import wire
from lockd._grant import validity_period
from tests.support import ClientTest

MILLISECOND = wire.SECOND // 1000


class ShortLeaseTest(ClientTest):
    def assert_unavailable(self) -> None:
        self.assertRaises(lockd.NotAcquired, self.other.lock, self.name, wait=0)

    def test_end_of_block_keeps_the_delay(self) -> None:
        with self.client.lease(self.name, ttl="1h") as lease:
            lease.release(after="10m")
        self.assert_unavailable()

    def test_end_of_block_does_not_release_after_an_invalid_delay(self) -> None:
        with self.assertRaisesRegex(lockd.Invalid, "after"), self.client.lease(self.name, ttl="1h") as lease:
            lease.release(after="soon")
        self.assert_unavailable()

    def test_end_of_block_does_not_release_after_a_rejected_delay(self) -> None:
        unknown_type = mock.patch.object(wire, "RELEASE_LEASE_AFTER", 0x3F)
        with unknown_type, self.assertRaises(lockd.Unsupported), self.client.lease(self.name, ttl="1h") as lease:
            lease.release(after=600)
        self.assert_unavailable()

    def test_end_of_async_block_does_not_release_after_a_rejected_delay(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient() as client, client.lease(self.name, ttl="1h") as lease:
                await lease.release(after=600)

        with mock.patch.object(wire, "RELEASE_LEASE_AFTER", 0x3F), self.assertRaises(lockd.Unsupported):
            asyncio.run(run())
        self.assert_unavailable()

    def test_end_of_block_does_not_release_after_a_failed_delay_by_reference(self) -> None:
        for after in "10m", "soon":
            with self.subTest(after), mock.patch.object(wire, "RELEASE_LEASE_AFTER", 0x3F):
                with self.assertRaises(lockd.Rejected), self.client.lease(self.name, ttl="1h", wait=0) as lease:
                    self.client.release_lease(lease.ref, after=after)
                self.assert_unavailable()
                lease.release()
                self.assertIsNone(self.other.get(self.name))

    def test_release_after_a_delayed_release_by_reference_does_nothing(self) -> None:
        with self.client.lease(self.name, ttl="1h") as lease:
            self.client.release_lease(lease.ref, after="10m")
            lease.release()
        self.assert_unavailable()

    def test_zero_delay_is_a_plain_release(self) -> None:
        with mock.patch.object(wire, "RELEASE_LEASE_AFTER", 0x3F):
            self.client.lease(self.name, ttl="1h").release(after=0)
        self.assertTrue(self.other.lock(self.name, wait=0).held)

    def test_validity_allows_for_a_coarse_clock(self) -> None:
        with mock.patch.object(wire, "clock_resolution", lambda: 16 * MILLISECOND):
            self.assertLessEqual(validity_period(50 * MILLISECOND), 34 * MILLISECOND)
            self.assertEqual(validity_period(wire.SECOND), 890 * MILLISECOND)
