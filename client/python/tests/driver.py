"""Driver that runs the shared client scenarios against AsyncClient.

The driver protocol is documented in internal/test/clients/doc.go.
"""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any, cast

import lockd

Line = dict[str, Any]

ERRORS = {
    lockd.NotAcquired: "not-acquired",
    lockd.WrongKind: "wrong-kind",
    lockd.Invalid: "invalid",
    lockd.NotHeld: "not-held",
    lockd.Lost: "lost",
    lockd.Broken: "broken",
    lockd.Unauthenticated: "unauthenticated",
    lockd.Forbidden: "forbidden",
    lockd.Closed: "closed",
}
CODES = {10: "already-held", 23: "broken", 101: "unsupported"}
ORIGIN = ("program", "account", "trace_id")


def write(request: Line, **fields: object) -> None:
    print(json.dumps({"id": request["id"], **fields}, default=bytes.decode), flush=True)


def write_response(request: Line, task: asyncio.Task[Line | None]) -> None:
    try:
        write(request, **task.result() or {})
    except asyncio.CancelledError:
        write(request, error="cancelled")
    except lockd.Error as error:
        by_class = next((ERRORS[base] for base in type(error).__mro__ if base in ERRORS), "other")
        error_name = CODES.get(getattr(error, "code", 0)) or by_class
        write(request, error=error_name, message=str(error), **describe_break(error.__cause__))


def pick(source: object, *names: str) -> Line:
    return {name: getattr(source, name, None) for name in names}


def describe_break(error: object) -> Line:
    if not isinstance(error, lockd.Broken):
        return {}
    return {"by": error.by, "by_account": error.account, "reason": error.reason}


def describe_liveness(liveness: lockd.Liveness | None) -> Line:
    if not liveness:
        return {}
    return {
        "state": liveness.state,
        "keepalive_age_ms": liveness.keepalive_age * 1000,
        "disconnected_ms": liveness.disconnected_for * 1000,
        "expires_in_ms": liveness.expires_in * 1000,
    }


class Driver:
    """Implements each operation of the driver protocol as a method."""

    def __init__(self) -> None:
        self.tasks: dict[int, asyncio.Task[Line | None]] = {}
        self.locks: dict[int, lockd.AsyncLock] = {}
        self.refs: dict[int, str] = {}
        # Events that end the bodies of "with" requests.
        self.finished: dict[int, asyncio.Event] = {}
        self.campaigns: list[object] = []  # referenced here because a collected campaign resigns

    def options(self, request: Line) -> lockd.LockOptions:
        keys = ("shared", "slots", "count", "priority", "value", "reentrant")
        options = {key: request[key] for key in keys if key in request}
        if "wait_ms" in request:
            options["wait"] = request["wait_ms"] / 1000
        if "parent" in request:
            options["parent"] = self.locks[request["parent"]]
        return cast(lockd.LockOptions, options)

    def start(self, request: Line) -> None:
        op = "with_lock" if request["op"] == "with" else request["op"]
        task = self.tasks[request["id"]] = asyncio.create_task(getattr(self, op)(request))
        task.add_done_callback(lambda _: write_response(request, task))

    def track(self, request: Line, lock: lockd.AsyncLock) -> Line:
        self.locks[request["id"]] = lock
        if isinstance(lock, lockd.AsyncLeasedLock):
            self.refs[request["id"]] = lock.ref
        lock.on_lost(
            lambda lost: write(
                request, event="lost", error=ERRORS[type(lost)], message=str(lost), **describe_break(lost)
            )
        )
        return pick(lock, "token", "floor", "previous", "slot", "ref")

    async def connect(self, request: Line) -> None:
        self.client = lockd.AsyncClient(
            request["endpoints"],
            ttl=request["ttl_ms"] / 1000,
            identity=request.get("identity"),
            program=request.get("program"),
            credential=request.get("credential"),
            timeout=120,
        )

    async def close(self, _: Line) -> None:
        await self.client.aclose()

    async def lock(self, request: Line) -> Line:
        return self.track(request, await self.client.lock(*request["names"], **self.options(request)))

    async def with_lock(self, request: Line) -> None:
        finished = self.finished[request["id"]] = asyncio.Event()
        async with self.client.lock(request["name"]) as lock:
            write(request, event="entered", token=lock.token)
            await finished.wait()

    async def finish(self, request: Line) -> None:
        self.finished[request["of"]].set()

    async def campaign(self, request: Line) -> Line:
        leaderships = self.client.campaign(request["name"], request["value"])
        self.campaigns.append(leaderships)
        return self.track(request, await leaderships.__anext__())

    async def lease(self, request: Line) -> Line:
        ttl = request["ttl_ms"] / 1000
        return self.track(request, await self.client.lease(request["name"], ttl=ttl, **self.options(request)))

    async def adopt(self, request: Line) -> None:
        self.refs[request["id"]] = request["ref"]

    async def renew(self, request: Line) -> Line:
        target, ttl = request["of"], request["ttl_ms"] / 1000
        if isinstance(lease := self.locks.get(target), lockd.AsyncLeasedLock):
            await lease.renew(ttl)
        else:
            self.locks[target] = await self.client.renew_lease(self.refs[target], ttl)
        return describe_break(self.locks[target].breaking)

    async def take(self, request: Line) -> Line:
        return self.track(request, await self.client.take_lease(self.refs[request["of"]], request["ttl_ms"] / 1000))

    async def held(self, request: Line) -> Line:
        lock = self.locks[request["of"]]
        return {"held": lock.held, "valid": lock.valid_for > 0}

    async def set_value(self, request: Line) -> None:
        await self.locks[request["of"]].set_value(request["value"])

    async def release(self, request: Line) -> None:
        if request["of"] in self.locks:
            await self.locks[request["of"]].release()
        else:
            await self.client.release_lease(self.refs[request["of"]])

    async def cancel(self, request: Line) -> None:
        self.tasks[request["of"]].cancel()

    async def check(self, request: Line) -> Line:
        return pick(await self.client.check_token(request["name"], request["token"]), "validity")

    async def leader(self, request: Line) -> Line:
        return pick(await self.client.leader(request["name"]), "token", "value", "identity")

    async def holder(self, request: Line) -> Line:
        holder = (await self.client.holders(request["name"], liveness=request.get("liveness", False)))[0]
        return (
            pick(holder, "token", "identity", *ORIGIN)
            | describe_break(holder.breaking)
            | describe_liveness(holder.liveness)
        )

    async def observe(self, request: Line) -> None:
        async with self.client.observe(request["name"]) as leaders:
            async for leader in leaders:
                write(request, event="leader", **pick(leader, "token", "value", "identity"))

    async def watch(self, request: Line) -> None:
        options = {key: request[key] for key in ("prefix", "current", "after") if key in request}
        async with self.client.watch(request["name"], **options) as events:
            async for event in events:
                change = pick(event, "kind", "name", "token", "how", "value", "revision")
                write(request, event="change", **change, **pick(event, *ORIGIN, "by", "by_account", "reason"))


async def main() -> None:
    driver = Driver()
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        driver.start(json.loads(line))


asyncio.run(main())
