"""Tests that a lease behaves the same by handle and by reference."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest import mock

import lockd
from lockd import guard, wire
from lockd._connection import Connection
from lockd._engine import Engine
from tests.support import TIMEOUT, ClientTest, wait_until


def describe(lease: lockd.LeasedLock) -> tuple[object, ...]:
    return lease.ref, lease.names, lease.token, lease.floor, lease.slot, lease.previous


class ReferenceTest(ClientTest):
    def test_renewal_returns_the_attributes_of_the_handle(self) -> None:
        def names(*suffixes: str) -> list[str]:
            return [self.name + suffix for suffix in suffixes]

        self.other.break_lock(self.name, self.other.lock(self.name).token, now=True)
        leases = [
            self.client.lease(self.name, ttl=600),
            self.client.lease(*names("/z", "/a"), ttl=600),
            *(self.client.lease(*names(*each), ttl=600, shared=True) for each in (["/r"], ["/r"], ["/r", "/s"])),
            *(self.client.lease(*names("/slots"), ttl=600, slots=5, count=2) for _ in range(2)),
        ]
        for lease in leases:
            for client in self.client, self.other:
                self.assertEqual(describe(client.renew_lease(lease.ref, 600)), describe(lease))

    def test_takeover_keeps_the_names(self) -> None:
        lease = self.client.lease(self.name, self.name + "/second", ttl=600)
        self.assertEqual(self.other.take_lease(lease.ref, 600).names, lease.names)

    def test_renewal_extends_every_handle_and_reports_a_break(self) -> None:
        lease = self.client.lease(self.name, ttl=600)
        renewed = self.client.renew_lease(lease.ref, "1h")
        self.assertGreater(lease.valid_for, 600)
        self.other.break_lock(self.name, lease.token, grace="3h")
        lease.renew("2h")
        self.assertGreater(renewed.valid_for, 3600)
        self.assertIsInstance(renewed.breaking, lockd.Broken)

    def test_no_renewal_succeeds_while_an_unanswered_takeover_can_arrive(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client:
                lease = await client.lease(self.name, ttl=600)
                with mock.patch.object(Connection, "send") as send:
                    takeover = asyncio.create_task(client.take_lease(lease.ref, 1))
                    await asyncio.sleep(0)
                    wait_until(lambda: any(call.args[0] == wire.TAKE_LEASE for call in send.call_args_list))
                    takeover.cancel()
                    await asyncio.wait([takeover])
                    wait_until(lambda: client._worker.engine._takeover_ids)
                with self.assertRaises(lockd.NotHeld):
                    await client.renew_lease(lease.ref, 600)
                self.assertTrue((await client.take_lease(lease.ref, 600)).held)

        asyncio.run(run())

    def test_unknown_floor_fences_off_no_reader(self) -> None:
        first, second = (self.client.lease(self.name, ttl=600, shared=True) for _ in range(2))
        with mock.patch.object(Engine, "get", side_effect=lockd.Forbidden(106)):
            self.assertLessEqual(self.other.renew_lease(second.ref, 600).floor or second.token, first.token)
        self.assertEqual(guard.headers(SimpleNamespace(token=7, floor=0)), {"Lockd-Token": "7", "Lockd-Floor": "1"})
