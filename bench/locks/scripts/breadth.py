"""A worker that runs the operations of the breadth benchmark with the Python clients.

worker.go defines its input and output, breadth_operations.go the operations, and breadth_fixture.go
the locks that they find. All durations in the input are in nanoseconds.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import json
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, TypedDict

from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult

import lockd
from lockd import guard

BUSY = "bench/busy"
SLOTS = 100_000
SCHEDULE = "@yearly UTC"
TTL = 600
VALUE = "10.0.0.8:8080"
SHORT_DELAY = "10ms"
MAX_THREADS = 1000

# The options of the operations that are one block, and the lock if it is not the lane's own.
BLOCKS: dict[str, tuple[str | None, lockd.LockOptions]] = {
    "block": (None, {}),
    "time-limit": (None, {"at_most": "1h"}),
    "background": (None, {"background_release": True}),
    "handover": (None, {}),
    "shared": ("readers", {"shared": True}),
    "semaphore": ("semaphore", {"slots": SLOTS}),
    "pool-item": ("pool", {"any_item": True}),
}

# The requests that must fail.
REFUSALS: dict[str, tuple[str, lockd.LockOptions, type[lockd.Error]]] = {
    "refused": (BUSY, {"wait": 0}, lockd.NotAcquired),
    "wait-timeout": (BUSY, {"wait": 0.001}, lockd.NotAcquired),
    "priority": (BUSY, {"wait": 0.001, "priority": 1}, lockd.NotAcquired),
    "job-skipped": ("jobs/0", {"every": SCHEDULE}, lockd.Skipped),
}


class Fixture(TypedDict):
    Crowd: int
    Token: int
    Dir: str


class RecordedSpan(TypedDict):
    name: str
    kind: str
    parent: int  # index of an earlier span, or -1
    attributes: dict[str, Any]
    events: list[tuple[str, dict[str, Any]]]
    links: list[dict[str, Any]]


class Job(TypedDict):
    Interface: str
    Endpoints: list[str]
    Fixture: Fixture
    Traced: bool
    Spans: list[RecordedSpan] | None


class Step(TypedDict):
    Operation: str
    Lanes: int
    Tasks: int
    Count: int
    Window: int


class Lane:
    """A lock name of one operation, and the state that the operation keeps between its runs."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.names = [f"{name}-{suffix}" for suffix in "abcd"]
        self.runs = itertools.count(1)
        self.state: Any = None

    def new_name(self) -> str:
        return f"{self.name}-{next(self.runs)}"


@functools.cache
def get_lane(operation: str, index: int) -> Lane:
    return Lane(f"bench/{os.getpid()}-{operation}-{index}")


def expect(is_correct: object) -> None:
    if not is_correct:
        raise RuntimeError("unexpected result")


@contextmanager
def expect_error(error: type[lockd.Error]) -> Iterator[None]:
    try:
        yield
    except error:
        return
    raise RuntimeError(f"unexpected result: want {error.__name__}")


class Discard(SpanExporter):
    """An exporter that discards spans, except while kept is a list."""

    kept: list[ReadableSpan] | None = None

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        if self.kept is not None:
            self.kept.extend(spans)
        return SpanExportResult.SUCCESS


class Tracing:
    """An SDK with a batching processor. The clients use it only after a call of record."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.exporter = Discard()
        self.provider = TracerProvider()
        self.provider.add_span_processor(BatchSpanProcessor(self.exporter))
        self.tracer = self.provider.get_tracer("lockd")

    def record(self) -> list[RecordedSpan]:
        """Turn tracing on, and return the spans of one pair."""
        trace.set_tracer_provider(self.provider)
        spans = self.exporter.kept = []
        with lockd.Client(self.job["Endpoints"]) as client:
            client.lock(get_lane("traced", 0).name).release()
        self.provider.force_flush()
        self.exporter.kept = None
        spans.sort(key=lambda span: span.start_time or 0)
        indexes = {span.context.span_id: i for i, span in enumerate(spans)}
        return [
            {
                "name": span.name,
                "kind": span.kind.name,
                "parent": indexes[span.parent.span_id] if span.parent else -1,
                "attributes": dict(span.attributes or {}),
                "events": [(event.name, dict(event.attributes or {})) for event in span.events],
                "links": [dict(link.attributes or {}) for link in span.links],
            }
            for span in spans
        ]

    def replay(self) -> None:
        """Record the job's spans with the SDK alone."""
        started: list[trace.Span] = []
        for recorded in self.job["Spans"] or ():
            parent = trace.set_span_in_context(started[recorded["parent"]]) if recorded["parent"] >= 0 else None
            kind = trace.SpanKind[recorded["kind"]]
            span = self.tracer.start_span(recorded["name"], parent, kind, recorded["attributes"])
            for name, attributes in recorded["events"]:
                span.add_event(name, attributes)
            for attributes in recorded["links"]:
                span.add_link(span.get_span_context(), attributes)
            span.end()
            started.append(span)
        expect(started)


class Blocking:
    """The operations of lockd.Client. Each run method has the name of its operation."""

    def __init__(self, job: Job, tracing: Tracing) -> None:
        self.job, self.tracing = job, tracing
        self.token, self.crowd = job["Fixture"]["Token"], job["Fixture"]["Crowd"]
        self.client = lockd.Client(job["Endpoints"], ttl=TTL)
        self.gate, self.holders = guard.Gate(self.client), guard.Holders(self.client, "semaphore")
        self.kept: list[lockd.Lock] = []

    def action(self, operation: str) -> Callable[[Lane], None]:
        def block(lane: Lane) -> None:
            name, options = BLOCKS[operation]
            with self.client.lock(name or lane.name, **options):
                pass

        def refusal(_: Lane) -> None:
            name, options, error = REFUSALS[operation]
            with expect_error(error):
                self.client.lock(name, **options)

        if operation in BLOCKS:
            return block
        return refusal if operation in REFUSALS else getattr(self, "run_" + operation.replace("-", "_"))

    def run_keep(self, lane: Lane) -> None:
        self.kept.append(self.client.lock(lane.new_name()))

    def run_pair(self, lane: Lane) -> None:
        self.client.lock(lane.name).release()

    run_traced = run_pair

    def run_replayed(self, lane: Lane) -> None:
        self.run_pair(lane)
        self.tracing.replay()

    def run_min_hold(self, lane: Lane) -> None:
        with self.client.lock(lane.new_name(), at_least=SHORT_DELAY):
            pass

    def run_connect(self, lane: Lane) -> None:
        with lockd.Client(self.job["Endpoints"], ttl=TTL) as client, client.lock(lane.name):
            pass

    def run_successor(self, lane: Lane) -> None:
        lock = self.client.lock(lane.name)
        info = self.client.get(lane.name)
        lock.hand_over(info.waiters[0]) if info and info.waiters else lock.release()

    def run_several(self, lane: Lane) -> None:
        self.client.lock(*lane.names).release()

    def run_nested(self, lane: Lane) -> None:
        with self.client.lock(lane.name), self.client.lock(lane.names[0]):
            pass

    def run_reentered(self, lane: Lane) -> None:
        with self.client.lock(lane.name, reentrant=True), self.client.lock(lane.name, reentrant=True):
            pass

    def run_set_value(self, lane: Lane) -> None:
        lane.state = lane.state or self.client.lock(lane.name)
        lane.state.set_value(VALUE)

    def run_break(self, lane: Lane) -> None:
        with expect_error(lockd.Lost), self.client.lock(lane.name) as lock:
            self.client.break_lock(lane.name, lock.token, now=True)
            lock.wait_ended()

    def run_lease(self, lane: Lane) -> None:
        self.client.lease(lane.name, ttl=TTL).release()

    def run_lease_delay(self, lane: Lane) -> None:
        self.client.lease(lane.new_name(), ttl=TTL).release(after=SHORT_DELAY)

    def own_lease(self, lane: Lane) -> lockd.LeasedLock:
        lease: lockd.LeasedLock = lane.state or self.client.lease(lane.name, ttl=TTL)
        lane.state = lease
        return lease

    def run_lease_renew(self, lane: Lane) -> None:
        self.own_lease(lane).renew(TTL)

    def run_lease_value(self, lane: Lane) -> None:
        self.own_lease(lane).set_value(VALUE)

    def run_lease_take(self, lane: Lane) -> None:
        lane.state = self.client.take_lease(self.own_lease(lane).ref, TTL)

    def run_election(self, lane: Lane) -> None:
        expect(self.client.lead(lane.name, lambda lock: lock.held))

    def run_leader(self, _: Lane) -> None:
        leader = self.client.leader(BUSY)
        expect(leader and leader.token == self.token)

    def run_observe(self, _: Lane) -> None:
        with self.client.observe(BUSY) as leaders:
            leader = next(leaders)
            expect(leader and leader.token == self.token)

    def run_pool_set(self, lane: Lane) -> None:
        self.client.set_pool(lane.name, count=8)
        self.client.delete_pool(lane.name)

    def run_shard(self, lane: Lane) -> None:
        self.client.set_pool(lane.name, count=1, settle=SHORT_DELAY)
        with expect_error(lockd.NoPool):
            self.client.run_shards(lane.name, lambda _: self.client.delete_pool(lane.name))

    def run_get(self, _: Lane) -> None:
        info = self.client.get(BUSY)
        expect(info and info.waiting == self.crowd)

    def run_list(self, _: Lane) -> None:
        expect(len(list(self.client.list("listed/"))) == self.crowd)

    def run_check_token(self, _: Lane) -> None:
        expect(self.client.check_token(BUSY, self.token))

    def run_guard_gate(self, _: Lane) -> None:
        self.gate.admit(BUSY, self.token)

    def run_guard_holders(self, _: Lane) -> None:
        with self.client.lock("semaphore", slots=SLOTS) as lock:
            self.holders.admit(lock.token)

    def run_guard_file(self, lane: Lane) -> None:
        with guard.fenced_file(os.path.join(self.job["Fixture"]["Dir"], os.path.basename(lane.name)), next(lane.runs)):
            pass

    def run_watch_open(self, _: Lane) -> None:
        with self.client.watch(BUSY, current=True) as events:
            expect(any(event.kind == "current" for event in events))

    def run_watch_event(self, lane: Lane) -> None:
        if lane.state is None:
            lane.state = self.client.watch(lane.name, current=True)
            expect(any(event.kind == "current" for event in lane.state))
        self.run_pair(lane)
        expect(any(event.kind == "ended" for event in lane.state))

    def run_job_run(self, lane: Lane) -> None:
        with self.client.lock(lane.new_name(), every=SCHEDULE):
            pass


class Asyncio:
    """The operations of lockd.AsyncClient. Each run method has the name of its operation."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.token, self.crowd = job["Fixture"]["Token"], job["Fixture"]["Crowd"]
        self.client = lockd.AsyncClient(job["Endpoints"], ttl=TTL)
        self.gate, self.holders = guard.Gate(self.client), guard.AsyncHolders(self.client, "semaphore")
        self.kept: list[lockd.AsyncLock] = []

    def action(self, operation: str) -> Callable[[Lane], Awaitable[None]]:
        async def block(lane: Lane) -> None:
            name, options = BLOCKS[operation]
            async with self.client.lock(name or lane.name, **options):
                pass

        async def refusal(_: Lane) -> None:
            name, options, error = REFUSALS[operation]
            with expect_error(error):
                await self.client.lock(name, **options)

        if operation in BLOCKS:
            return block
        return refusal if operation in REFUSALS else getattr(self, "run_" + operation.replace("-", "_"))

    async def run_keep(self, lane: Lane) -> None:
        self.kept.append(await self.client.lock(lane.new_name()))

    async def run_pair(self, lane: Lane) -> None:
        await (await self.client.lock(lane.name)).release()

    run_traced = run_pair

    async def run_min_hold(self, lane: Lane) -> None:
        async with self.client.lock(lane.new_name(), at_least=SHORT_DELAY):
            pass

    async def run_connect(self, lane: Lane) -> None:
        async with lockd.AsyncClient(self.job["Endpoints"], ttl=TTL) as client, client.lock(lane.name):
            pass

    async def run_successor(self, lane: Lane) -> None:
        lock = await self.client.lock(lane.name)
        info = await self.client.get(lane.name)
        await (lock.hand_over(info.waiters[0]) if info and info.waiters else lock.release())

    async def run_several(self, lane: Lane) -> None:
        await (await self.client.lock(*lane.names)).release()

    async def run_nested(self, lane: Lane) -> None:
        async with self.client.lock(lane.name), self.client.lock(lane.names[0]):
            pass

    async def run_reentered(self, lane: Lane) -> None:
        async with self.client.lock(lane.name, reentrant=True), self.client.lock(lane.name, reentrant=True):
            pass

    async def run_set_value(self, lane: Lane) -> None:
        lane.state = lane.state or await self.client.lock(lane.name)
        await lane.state.set_value(VALUE)

    async def run_break(self, lane: Lane) -> None:
        with expect_error(lockd.Lost):
            async with self.client.lock(lane.name) as lock:
                await self.client.break_lock(lane.name, lock.token, now=True)
                await lock.wait_ended()

    async def run_lease(self, lane: Lane) -> None:
        await (await self.client.lease(lane.name, ttl=TTL)).release()

    async def run_lease_delay(self, lane: Lane) -> None:
        await (await self.client.lease(lane.new_name(), ttl=TTL)).release(after=SHORT_DELAY)

    async def own_lease(self, lane: Lane) -> lockd.AsyncLeasedLock:
        lease: lockd.AsyncLeasedLock = lane.state or await self.client.lease(lane.name, ttl=TTL)
        lane.state = lease
        return lease

    async def run_lease_renew(self, lane: Lane) -> None:
        await (await self.own_lease(lane)).renew(TTL)

    async def run_lease_value(self, lane: Lane) -> None:
        await (await self.own_lease(lane)).set_value(VALUE)

    async def run_lease_take(self, lane: Lane) -> None:
        lane.state = await self.client.take_lease((await self.own_lease(lane)).ref, TTL)

    async def run_election(self, lane: Lane) -> None:
        async def is_held(lock: lockd.AsyncLock) -> bool:
            return lock.held

        expect(await self.client.lead(lane.name, is_held))

    async def run_leader(self, _: Lane) -> None:
        leader = await self.client.leader(BUSY)
        expect(leader and leader.token == self.token)

    async def run_observe(self, _: Lane) -> None:
        async with self.client.observe(BUSY) as leaders:
            leader = await leaders.__anext__()
            expect(leader and leader.token == self.token)

    async def run_pool_set(self, lane: Lane) -> None:
        await self.client.set_pool(lane.name, count=8)
        await self.client.delete_pool(lane.name)

    async def run_shard(self, lane: Lane) -> None:
        await self.client.set_pool(lane.name, count=1, settle=SHORT_DELAY)
        with expect_error(lockd.NoPool):
            await self.client.run_shards(lane.name, lambda _: self.client.delete_pool(lane.name))

    async def run_get(self, _: Lane) -> None:
        info = await self.client.get(BUSY)
        expect(info and info.waiting == self.crowd)

    async def run_list(self, _: Lane) -> None:
        expect(len([summary async for summary in self.client.list("listed/")]) == self.crowd)

    async def run_check_token(self, _: Lane) -> None:
        expect(await self.client.check_token(BUSY, self.token))

    async def run_guard_gate(self, _: Lane) -> None:
        async with self.gate.serialize(BUSY, self.token):  # admit is only for the blocking client
            pass

    async def run_guard_holders(self, _: Lane) -> None:
        async with self.client.lock("semaphore", slots=SLOTS) as lock:
            await self.holders.admit(lock.token)

    async def run_watch_open(self, _: Lane) -> None:
        async with self.client.watch(BUSY, current=True) as events:
            await await_event(events, "current")

    async def run_watch_event(self, lane: Lane) -> None:
        if lane.state is None:
            lane.state = self.client.watch(lane.name, current=True)
            await await_event(lane.state, "current")
        await self.run_pair(lane)
        await await_event(lane.state, "ended")

    async def run_job_run(self, lane: Lane) -> None:
        async with self.client.lock(lane.new_name(), every=SCHEDULE):
            pass


async def await_event(events: lockd.AsyncWatch[lockd.Event], kind: str) -> None:
    while (await events.__anext__()).kind != kind:
        pass


def runs(step: Step, start: int, task: int, counts: list[int]) -> Iterator[Lane]:
    """Yield a task's lane once for each run of the operation, and count the runs."""
    lane = get_lane(step["Operation"], task % step["Lanes"])
    while counts[task] < step["Count"] or time.perf_counter_ns() - start < step["Window"]:
        yield lane
        counts[task] += 1


def steps() -> Iterator[tuple[str, list[Iterator[Lane]]]]:
    """Yield the operation and the tasks of each step, and then print its stats."""
    for line in sys.stdin:
        step: Step = json.loads(line)
        start, counts = time.perf_counter_ns(), [0] * step["Tasks"]
        yield step["Operation"], [runs(step, start, task, counts) for task in range(step["Tasks"])]
        print(json.dumps({"Grants": counts}), flush=True)


def run_blocking(job: Job, tracing: Tracing) -> None:
    def loop(action: Callable[[Lane], None], lanes: Iterator[Lane]) -> None:
        for lane in lanes:
            action(lane)

    client, threads = Blocking(job, tracing), ThreadPoolExecutor(MAX_THREADS)
    for operation, tasks in steps():
        list(threads.map(functools.partial(loop, client.action(operation)), tasks))


async def run_asyncio(job: Job) -> None:
    async def loop(action: Callable[[Lane], Awaitable[None]], lanes: Iterator[Lane]) -> None:
        for lane in lanes:
            await action(lane)

    client = Asyncio(job)
    for operation, tasks in steps():
        action = client.action(operation)
        await asyncio.gather(*(loop(action, lanes) for lanes in tasks))


def main() -> None:
    job: Job = json.loads(sys.stdin.readline())
    tracing = Tracing(job)
    print(json.dumps({"Spans": tracing.record()} if job["Traced"] else {}), flush=True)
    if job["Interface"] == "asyncio":
        asyncio.run(run_asyncio(job))
    else:
        run_blocking(job, tracing)


if __name__ == "__main__":
    try:
        main()
    except Exception as error:
        sys.excepthook(type(error), error, error.__traceback__)
        os._exit(1)  # other threads may wait for a lock forever
