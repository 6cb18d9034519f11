"""Tests of the lockd_node fixture. testing_test.go installs the package and runs them in pytest."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
from collections.abc import Callable, Iterator

import freezegun
import pytest
import time_machine

import lockd
from lockd.testing import Node

DAY = datetime.timedelta(days=1)
START = datetime.datetime(2001, 1, 1, tzinfo=datetime.timezone.utc)

client, async_client = lockd.Client(), lockd.AsyncClient()

Shift = Callable[[datetime.timedelta], object]


@lockd.run_once("nightly", at_least=DAY)
def nightly() -> str:
    return "ran"


@contextlib.contextmanager
def fake_clock(library: str) -> Iterator[Shift]:
    if library == "freezegun":
        with freezegun.freeze_time(START) as frozen:
            yield frozen.tick
    else:
        with time_machine.travel(START, tick=False) as traveler:
            yield traveler.shift


@pytest.fixture(params=["freezegun", "time-machine"])
def shift(request: pytest.FixtureRequest) -> Iterator[Shift]:
    with fake_clock(request.param) as shift:
        yield shift


def use_node(node: Node, shift: Shift) -> None:
    assert [nightly(), nightly()] == ["ran", None]
    lock = client.lock("job", wait=0)
    for step in (DAY, -2 * DAY):
        shift(step)
        assert client.check_token("job", lock.token)
        assert lock.held
    node.lose("job")
    assert not lock.held
    with pytest.raises(AssertionError, match="did not hold"):
        node.lose("job", timeout=0.01)
    node.disconnect(timeout=0.01)
    with pytest.raises(lockd.Unavailable):
        client.holders("job")
    node.reconnect()
    assert client.holders("job") == []


def test_clock_is_faked_before_the_fixture(shift: Shift, lockd_node: Node) -> None:
    use_node(lockd_node, shift)


def test_clock_is_faked_after_the_fixture(lockd_node: Node, shift: Shift) -> None:
    use_node(lockd_node, shift)


@pytest.mark.asyncio
async def test_task_loses_its_lock(lockd_node: Node, shift: Shift) -> None:
    async def job() -> None:
        async with async_client.lock("job"):
            await asyncio.Event().wait()

    task = asyncio.create_task(job())
    await lockd_node.alose("job")
    with pytest.raises(lockd.Broken):
        await task
