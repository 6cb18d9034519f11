"""Driver that runs the shared client scenarios against AsyncClient.

The driver protocol is documented in internal/test/clients/doc.go.
"""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import json
import logging
import os
import sys
import threading
import time
from typing import Any, cast

import lockd

Line = dict[str, Any]

ERRORS = {
    lockd.NotAcquired: "not-acquired",
    lockd.WrongKind: "wrong-kind",
    lockd.Invalid: "invalid",
    lockd.NoPool: "no-pool",
    lockd.NotHeld: "not-held",
    lockd.Lost: "lost",
    lockd.TimeLimit: "time-limit",
    lockd.Skipped: "skipped",
    lockd.Missed: "missed",
    lockd.Broken: "broken",
    lockd.Unauthenticated: "unauthenticated",
    lockd.Forbidden: "forbidden",
    lockd.Closed: "closed",
    lockd.Unavailable: "unavailable",
}
CODES = {10: "already-held", 23: "broken", 101: "unsupported"}
METHODS = {"with": "with_lock", "break": "break_lock", "list": "list_locks"}
FILE_SETTINGS = ("ca_file", "cert_file", "key_file", "credential_file")
ORIGIN = ("program", "account", "trace_id")


class WorkFailed(Exception):
    """Raised by a function whose finish request has the field "fail"."""


def write(request: Line, **fields: object) -> None:
    # Hooks write from other threads, so each line is a single write.
    os.write(1, json.dumps({"id": request["id"], **fields}, default=bytes.decode).encode() + b"\n")


def write_response(request: Line, task: asyncio.Task[Line | None]) -> None:
    try:
        write(request, **task.result() or {})
    except asyncio.CancelledError:
        write(request, error="cancelled")
    except StopAsyncIteration:  # a shutdown has ended a campaign
        write(request, error="closed", kind="unavailable")
    except WorkFailed:
        write(request, error="failed")
    except lockd.Error as error:
        by_class = next((ERRORS[base] for base in type(error).__mro__ if base in ERRORS), error.kind)
        error_name = CODES.get(getattr(error, "code", 0)) or by_class
        details = {"identity": getattr(error, "holder", None), **describe_break(error.__cause__)}
        write(request, error=error_name, kind=error.kind, message=str(error), **details)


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


class Hooks(logging.Handler):
    """Application code that blocks forever after the "block" request."""

    def __init__(self, connect: Line) -> None:
        super().__init__()
        self.connect, self.kind, self.armed = connect, connect.get("block"), False
        if self.kind == "logger":
            logging.getLogger().addHandler(self)
            logging.getLogger().setLevel(logging.DEBUG)
        elif self.kind == "exporter":
            self.install_exporter()
        elif self.kind == "resolver":
            self.install_resolver()

    def enter(self) -> None:
        if self.armed:
            write(self.connect, event="blocked", name=self.kind)
        while self.armed:
            time.sleep(3600)

    def emit(self, record: logging.LogRecord) -> None:
        self.enter()

    def install_exporter(self) -> None:
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider, export

        exporter = export.SpanExporter()
        vars(exporter)["export"] = lambda _: self.enter()
        provider = TracerProvider(shutdown_on_exit=False)
        provider.add_span_processor(export.SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)

    def install_resolver(self) -> None:
        original = _socket.getaddrinfo

        def resolve(host: str, port: int, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> object:
            if not flags & _socket.AI_NUMERICHOST:
                self.enter()
                host = "127.0.0.1"
            return original(host, port, family, type, proto, flags | _socket.AI_NUMERICHOST)

        vars(_socket)["getaddrinfo"] = resolve

    def add_callbacks(self, lock: lockd.AsyncLock) -> None:
        def callback(name: str) -> Any:
            async def block(_: object) -> None:
                write(self.connect, event="blocked", name=name)
                await asyncio.Event().wait()

            return block

        if self.kind == "callbacks":
            lock.on_lost(callback("on_lost"))
            lock.on_breaking(callback("on_breaking"))


class Driver:
    """Implements each operation of the driver protocol as a method."""

    def __init__(self) -> None:
        self.tasks: dict[int, asyncio.Task[Line | None]] = {}
        self.locks: dict[int, lockd.AsyncLock] = {}
        self.refs: dict[int, str] = {}
        # Receive the finish requests for functions, by request ID and the token of a shard.
        self.finished: dict[tuple[int, int | None], asyncio.Queue[Line]] = {}
        self.stopping = False  # set at the end of the input
        self.campaigns: list[object] = []  # referenced here because a collected campaign resigns

    def options(self, request: Line) -> lockd.LockOptions:
        keys = ("shared", "slots", "count", "priority", "value", "reentrant", "retry_failed", "every", "attempts")
        options = {key: request[key] for key in keys if key in request}
        for key in "wait", "at_least", "at_most", "expect_every", "delay", "timeout":
            if key + "_ms" in request:
                options[key] = request[key + "_ms"] / 1000
        if request.get("prepare"):
            options["prepare"] = lambda: self.run_until_finished(request, event="nominated")
        if request.get("any"):
            options["any_item"] = True
        if request.get("background"):
            options["background_release"] = True
        if "parent" in request:
            options["parent"] = self.locks[request["parent"]]
        return cast(lockd.LockOptions, options)

    async def run_until_finished(self, request: Line, **event: object) -> None:
        finished = self.finished[request["id"], request.get("token")] = asyncio.Queue()
        write(request, **event)
        if request.get("nested"):
            await self.client.lock(request["name"], **self.options(request))
        if request.get("detached"):
            self.tasks[-request["id"]] = asyncio.create_task(self.run_detached(request))
        finish = None
        while not finish:
            try:
                finish = await finished.get()
            except asyncio.CancelledError:
                if self.stopping or request["op"] not in ("with", "elect", "shards"):
                    raise
        if finish.get("interrupt"):
            raise asyncio.CancelledError
        if finish.get("fail"):
            raise WorkFailed("text that must not be sent")

    async def run_detached(self, request: Line) -> None:
        async with self.client.lock(request["name"]) as lock:
            write(request, event="detached", token=lock.token)

    async def find_waiter(self, request: Line) -> lockd.Waiter | None:
        info = await self.client.get(request["name"]) if request.get("waiter") else None
        return info.waiters[request["waiter"]] if info else None

    def start(self, request: Line) -> None:
        op = METHODS.get(request["op"]) or request["op"]
        task = self.tasks[request["id"]] = asyncio.create_task(getattr(self, op)(request))
        task.add_done_callback(lambda _: write_response(request, task))

    def track(self, request: Line, lock: lockd.AsyncLock) -> Line:
        self.locks[request["id"]] = lock
        if isinstance(lock, lockd.AsyncLeasedLock):
            self.refs[request["id"]] = lock.ref
        self.hooks.add_callbacks(lock)
        lock.on_lost(
            lambda lost: write(
                request, event="lost", error=ERRORS[type(lost)], message=str(lost), **describe_break(lost)
            )
        )
        return pick(lock, "token", "floor", "previous", "slot", "ref", "item", "pool_count") | {
            "previous_outcome": lock.previous_result.outcome,
            "previous_exit_code": lock.previous_result.exit_code,
        }

    async def connect(self, request: Line) -> Line:
        try:
            self.hooks = Hooks(request)
        except ImportError as error:
            return {"error": "unsupported", "kind": "invalid", "message": f"requires opentelemetry-sdk: {error}"}
        self.client = lockd.AsyncClient(
            request["endpoints"],
            ttl=request["ttl_ms"] / 1000,
            identity=request.get("identity"),
            program=request.get("program"),
            credential=request.get("credential"),
            insecure=request.get("insecure"),
            timeout=request.get("timeout_ms", 120_000) / 1000,
            prefer=request.get("prefer", "leader"),
            **{key: request[key] for key in FILE_SETTINGS if key in request},
        )
        return {}

    async def block(self, request: Line) -> None:
        self.hooks.armed = True
        for name in ("on_lost", "on_breaking") if self.hooks.kind == "callbacks" else (self.hooks.kind,):
            write(request, event="item", name=name)

    async def close(self, _: Line) -> None:
        await self.client.aclose()

    async def shutdown(self, request: Line) -> Line:
        return {"drained": await self.client.shutdown(request.get("wait_ms", 25_000) / 1000)}

    async def elect(self, request: Line) -> None:
        async def work(leadership: lockd.AsyncLock) -> None:
            self.locks[request["id"]] = leadership
            leadership.on_lost(lambda _: write(request, event="stopping"))
            await self.run_until_finished(request, event="entered", token=leadership.token)

        await self.client.lead(request["name"], work, **cast(Any, self.options(request)))

    async def set_pool(self, request: Line) -> None:
        settle = request["settle_ms"] / 1000 if "settle_ms" in request else None
        await self.client.set_pool(
            request["name"], count=request.get("count"), items=request.get("names"), settle=settle
        )

    async def delete_pool(self, request: Line) -> None:
        await self.client.delete_pool(request["name"])

    async def shards(self, request: Line) -> None:
        async def work(shard: lockd.AsyncLock) -> None:
            fields = pick(shard, "token", "item", "pool_count")
            shard.on_lost(lambda _: write(request, event="stopping", **fields))
            await self.run_until_finished({**request, "token": shard.token}, event="entered", **fields)

        await self.client.run_shards(request["name"], work, value=request.get("value", ""))

    async def lock(self, request: Line) -> Line:
        return self.track(request, await self.client.lock(*request["names"], **self.options(request)))

    async def with_lock(self, request: Line) -> None:
        async with self.client.lock(request["name"], **self.options(request)) as lock:
            self.locks[request["id"]] = lock
            await self.run_until_finished(request, event="entered", token=lock.token)

    async def work(self, request: Line) -> Line:
        deadline = time.monotonic() + request["deadline_ms"] / 1000
        options: Any = {"deadline": deadline}
        try:
            async with contextlib.AsyncExitStack() as blocks:
                for name in request["names"]:
                    lock: Any = await blocks.enter_async_context(self.client.lock(name, **options))
                    options = {}
                write(request, event="entered", token=lock.token, deadline=lock.time_left is not None)
                await lock.wait_ended()  # canceled at the deadline
        except TimeoutError as error:
            if time.monotonic() < deadline:
                raise
            return {"error": "deadline", "message": str(error), **pick(error, "kind")}
        return {}

    async def burst(self, request: Line) -> Line:
        options = self.options({key: value for key, value in request.items() if key != "count"})

        async def run() -> str | None:
            try:
                async with self.client.lock(request["name"], **options):
                    return None
            except lockd.Error as error:
                return error.kind

        start = time.process_time()
        failures = list(filter(None, await asyncio.gather(*(run() for _ in range(request["count"])))))
        return {
            "granted": request["count"] - len(failures),
            "failed": len(failures),
            "kind": next(iter(failures), None),
            "cpu_us": int((time.process_time() - start) * 10**6),
        }

    async def progress(self, request: Line) -> None:
        self.locks[request["of"]].progress()

    async def finish(self, request: Line) -> None:
        self.finished[request["of"], request.get("token")].put_nowait(request)

    async def campaign(self, request: Line) -> Line:
        leaderships = self.client.campaign(
            request["name"],
            request["value"],
            priority=request.get("priority", 0),
            at_most=self.options(request).get("at_most"),
        )
        self.campaigns.append(leaderships)
        return self.track(request, await leaderships.__anext__())

    async def lead(self, request: Line) -> None:
        leaderships = self.client.campaign(
            request["name"], priority=request.get("priority", 0), yield_after=request["yield_after_ms"] / 1000
        )
        leadership = await leaderships.__anext__()
        leadership.on_lost(lambda lost: write(request, event="yielding" if isinstance(lost, lockd.Yielded) else "lost"))
        await self.run_until_finished(request, event="entered", token=leadership.token)
        await leaderships.aclose()

    async def nominate(self, request: Line) -> None:
        await self.locks[request["of"]].nominate(await self.find_waiter(request))

    async def hand_over(self, request: Line) -> None:
        await self.locks[request["of"]].hand_over(await self.find_waiter(request), timeout=request["wait_ms"] / 1000)

    async def break_lock(self, request: Line) -> None:
        options = {key: request[key] for key in ("by", "reason", "now") if key in request}
        grace = request.get("grace_ms", 0) / 1000
        await self.client.break_lock(request["name"], request["token"], grace=grace, **options)

    async def lease(self, request: Line) -> Line:
        names, ttl = request.get("names") or [request["name"]], request["ttl_ms"] / 1000
        return self.track(request, await self.client.lease(*names, ttl=ttl, **self.options(request)))

    async def adopt(self, request: Line) -> None:
        self.refs[request["id"]] = request["ref"]

    async def renew(self, request: Line) -> Line:
        target, ttl = request["of"], request["ttl_ms"] / 1000
        if isinstance(lease := self.locks.get(target), lockd.AsyncLeasedLock):
            await lease.renew(ttl)
        else:
            self.locks[target] = await self.client.renew_lease(self.refs[target], ttl)
        return pick(self.locks[target], "floor") | describe_break(self.locks[target].breaking)

    async def take(self, request: Line) -> Line:
        return self.track(request, await self.client.take_lease(self.refs[request["of"]], request["ttl_ms"] / 1000))

    async def held(self, request: Line) -> Line:
        lock = self.locks[request["of"]]
        return {"held": lock.held, "valid": lock.valid_for > 0}

    async def set_value(self, request: Line) -> None:
        if request["of"] in self.locks:
            await self.locks[request["of"]].set_value(request["value"])
        else:
            await self.client.set_lease_value(self.refs[request["of"]], request["value"])

    async def release(self, request: Line) -> None:
        lock, after = self.locks.get(request["of"]), request.get("after_ms", 0) / 1000
        result = {key: request[key] for key in ("outcome", "exit_code", "message") if key in request}
        if isinstance(lock, lockd.AsyncLeasedLock):
            await lock.release(after=after, **result)
        elif lock:
            await lock.release(**result)
        else:
            await self.client.release_lease(self.refs[request["of"]], after=after, **result)

    async def dispose(self, request: Line) -> None:
        await self.locks[request["of"]].__aexit__(None, None, None)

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

    async def waiters(self, request: Line) -> None:
        info = await self.client.get(request["name"])
        for waiter in info.waiters if info else []:
            write(request, event="item", **pick(waiter, "identity", "priority", "value"))

    async def list_locks(self, request: Line) -> None:
        async for lock in self.client.list(request["name"]):
            write(request, event="item", name=lock.name, holders=lock.held, waiting=lock.waiting)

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


async def serve(exiting: threading.Event) -> None:
    driver = Driver()
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        request = json.loads(line)
        if request["op"] == "exit":
            exiting.set()
            await asyncio.sleep(3600)
        driver.start(request)
    driver.stopping = True


def main() -> None:
    """Run the event loop in a daemon thread, so that the process can exit under running blocks."""
    exiting = threading.Event()

    def run() -> None:
        asyncio.run(serve(exiting))
        exiting.set()

    threading.Thread(target=run, daemon=True).start()
    exiting.wait()


main()
