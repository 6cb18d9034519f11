"""A worker that runs acquire-release pairs with the lockd client or with redis-py.

worker.go defines its input and output. All durations in them are in nanoseconds.
"""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import partial
from typing import TypedDict

import redis
import redis.asyncio

import lockd

# An earlier worker can have been killed before it delivered its last background release.
NAME = f"pairs/{os.getpid():010}"
NANOS_PER_SECOND = 1e9


class Job(TypedDict):
    System: str
    Workload: str
    Endpoints: list[str]
    TTL: int
    Warmup: int
    Window: int


def measure(job: Job) -> Iterator[None]:
    """Yield once per pair, and print the stats after the warmup and after the window."""
    for duration in job["Warmup"], job["Window"]:
        latencies: list[int] = []
        cpu_before = time.process_time_ns()  # includes all threads
        start = now = time.perf_counter_ns()
        while not latencies or now - start < duration:
            pair_start = now
            yield
            now = time.perf_counter_ns()
            latencies.append(now - pair_start)
        stats = {
            "Window": now - start,
            "ClientCPU": time.process_time_ns() - cpu_before,
            "P50": statistics.median_high(latencies),
            "Grants": [len(latencies)],
        }
        print(json.dumps(stats), flush=True)


def lock_options(job: Job) -> lockd.LockOptions:
    return {"background_release": True} if job["System"] == "background" else {}


def run_blocking(job: Job) -> None:
    ttl = job["TTL"] / NANOS_PER_SECOND
    lock: Callable[[], AbstractContextManager[object]]
    if job["System"] == "redlock":
        lock = partial(redis.Redis.from_url(f"redis://{job['Endpoints'][0]}").lock, NAME, timeout=ttl)
    else:
        lock = partial(lockd.Client(job["Endpoints"], ttl=ttl).lock, NAME, **lock_options(job))
    for _ in measure(job):
        with lock():
            pass


async def run_asyncio(job: Job) -> None:
    ttl = job["TTL"] / NANOS_PER_SECOND
    lock: Callable[[], AbstractAsyncContextManager[object]]
    if job["System"] == "redlock":
        lock = partial(redis.asyncio.Redis.from_url(f"redis://{job['Endpoints'][0]}").lock, NAME, timeout=ttl)
    else:
        lock = partial(lockd.AsyncClient(job["Endpoints"], ttl=ttl).lock, NAME, **lock_options(job))
    for _ in measure(job):
        async with lock():
            pass


def main() -> None:
    job: Job = json.loads(sys.stdin.readline())
    if job["Workload"] == "asyncio-pairs":
        asyncio.run(run_asyncio(job))
    else:
        run_blocking(job)


if __name__ == "__main__":
    main()
