"""Tests for the callback form of an election."""

import asyncio
from typing import Any
from unittest import mock

import lockd
from tests import test_exit
from tests.support import TIMEOUT, wait_until


class LeadTest(test_exit.ProgramTest):
    def test_error_is_reported_and_raised(self) -> None:
        self.assertRaises(ZeroDivisionError, self.client.lead, self.name, lambda _: 1 / 0)
        self.assertEqual(self.client.lead(self.name, lambda lock: lock.previous_result.outcome), "failed")

    def test_error_after_a_loss_is_logged(self) -> None:
        def work(lock: lockd.Lock) -> str:
            if lock.previous_result.outcome == "interrupted":
                return "second term"
            self.other.break_lock(self.name, lock.token)
            lock.wait_ended(TIMEOUT)
            raise KeyError

        with self.assertLogs("lockd", "ERROR") as logs:
            self.assertEqual(self.client.lead(self.name, work), "second term")
            wait_until(lambda: logs.output)
        self.assertIn("KeyError", logs.output[0])

    def test_leader_that_stops_for_a_break_campaigns_again(self) -> None:
        def work(lock: lockd.Lock) -> str:
            if lock.previous == "broken":
                return "second term"
            self.other.break_lock(lock.names[0], lock.token, grace=600)
            wait_until(lambda: lock.breaking)
            if lock.names[0].endswith("raises") and lock.breaking:
                raise lock.breaking
            return "first term"

        async def async_work(lock: Any) -> str:
            return work(lock)

        async def lead(name: str) -> object:
            async with lockd.AsyncClient(ttl=600, timeout=TIMEOUT) as client:
                return await client.lead(name, async_work)

        for end in ("returns", "raises"):
            with self.subTest(end):
                self.assertEqual(self.client.lead(f"{self.name}/blocking/{end}", work), "second term")
                self.assertEqual(asyncio.run(lead(f"{self.name}/async/{end}")), "second term")

    def test_time_limit_drops_the_priority_for_one_term(self) -> None:
        with mock.patch.object(lockd.Lock, "_yield_after") as yield_after:
            campaign = self.client.campaign(self.name, priority=5, yield_after=600, at_most=600)
            first = next(campaign)
            assert first._grant.limit
            first._grant.limit.until = 0
            first.wait_ended(TIMEOUT)
            with self.assertLogs("lockd", "WARNING") as logs:
                next(campaign)
                wait_until(lambda: any("time limit of 10m" in line for line in logs.output))
            next(campaign)
            campaign.close()
        self.assertEqual([priority for (_, priority), _ in yield_after.call_args_list], [5, 0, 5])

    def test_close_ends_the_election_with_an_error(self) -> None:
        self.assertRaises(lockd.Closed, self.client.lead, self.name, lambda _: self.client.close())
        self.assertIsNone(self.other.leader(self.name))

    def test_shutdown_ends_the_election_normally(self) -> None:
        async def work(_: lockd.AsyncLock) -> None:
            await client.shutdown(600)
            await asyncio.sleep(600)

        client = lockd.AsyncClient(ttl=600, timeout=TIMEOUT)
        self.assertIsNone(asyncio.run(client.lead(self.name, work)))
        self.assertEqual(self.previous_outcome(), "interrupted")
        self.assertIsNone(self.client.lead(self.name, lambda lock: self.client.shutdown(600) or lock.wait_ended()))
        self.assertIsNone(self.other.leader(self.name))
        self.assertEqual(self.previous_outcome(), "succeeded")

    def test_error_during_a_shutdown_is_reported_and_raised(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            self.client.lead(self.name, lambda lock: self.client.shutdown(600) or lock.wait_ended() / 0)
        self.assertEqual(self.previous_outcome(), "failed")

    def test_leader_that_outlasts_a_shutdown_is_interrupted(self) -> None:
        def work(lock: lockd.Lock) -> None:
            self.client.shutdown(600)
            lock.wait_ended()
            self.client.close()

        self.client.lead(self.name, work)
        self.assertEqual(self.previous_outcome(), "interrupted")

    def test_election_won_during_a_shutdown_keeps_the_previous_outcome(self) -> None:
        self.other.lock(self.name).release(outcome="failed")
        with mock.patch.object(lockd.Lock, "_yield_after", lambda *_: self.client._worker.shut_down(600)):
            self.client.lead(self.name, self.fail, yield_after=0)
        self.assertEqual(self.other.lead(self.name, lambda lock: lock.previous_result.outcome), "failed")

    def test_blocking_client_rejects_an_async_function(self) -> None:
        self.assertRaises(lockd.InvalidType, self.client.lead, self.name, asyncio.sleep)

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
