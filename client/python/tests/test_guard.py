"""Tests for lockd.guard. integrations/fencing tests it with the guards of other languages."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import hashlib
import io
import os
import tempfile
import threading
import unittest
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from email.message import Message
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.request import Request
from urllib.response import addinfourl

import lockd
from lockd import guard
from lockd.guard import _verifier
from tests.support import TIMEOUT, wait_until


class AllValid:
    """Confirms every token, as late responses can, so that only the fence rejects one."""

    def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]:
        return list(tokens)


def is_free(gate: guard.Gate, resource: str) -> bool:
    try:
        with gate.serialize(resource, 2**60, floor=1, timeout=0):
            return True
    except lockd.Unavailable:
        return False


def ok(_environ: object, start_response: Any) -> list[bytes]:
    start_response("200 OK", [])
    return []


def wsgi_status(app: Callable[[Any, Any], Iterable[bytes]], token: object, path: str = "/") -> int:
    statuses: list[str] = []
    app({"HTTP_LOCKD_TOKEN": str(token), "PATH_INFO": path}, lambda status, _: statuses.append(status))
    return int(statuses[0][:3])


async def asgi_ok(_scope: object, _receive: object, send: Any) -> None:
    await send({"type": "app", "status": 200})


async def asgi_response(app: Any, token: object, kind: str = "http") -> Any:
    messages: asyncio.Queue[object] = asyncio.Queue()
    await app({"type": kind, "headers": [(b"lockd-token", str(token).encode())]}, None, messages.put)
    return messages.get_nowait()


class GateTest(unittest.TestCase):
    def test_tokens_below_the_highest_floor_are_rejected(self) -> None:
        gate = guard.Gate(AllValid())
        gate.admit("a", 7, floor=5)
        gate.admit("a", 5, floor=1)
        self.assertRaises(guard.StaleToken, gate.admit, "a", "4")
        gate.admit("b", 4)
        self.assertRaises(guard.StaleToken, gate.admit, "b", 3)
        gate.forget("a")
        gate.admit("a", 1)

    def test_fences_are_limited(self) -> None:
        gate = guard.Gate(AllValid())
        with mock.patch("lockd.guard._gate._MAX_FENCES", 2):
            for resource in "abc":
                gate.admit(resource, 2)
        gate.admit("a", 1)
        self.assertRaises(guard.StaleToken, gate.admit, "c", 1)

    def test_invalid_arguments(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, r"use Gate\(client\)", guard.Gate)
        gate = guard.Gate(AllValid())
        for token in (None, -1, 1.5, float("nan"), True, "", "1_0", "\u0663", 2**64):
            self.assertRaisesRegex(lockd.Invalid, "invalid token", gate.admit, "a", token)
        self.assertRaisesRegex(lockd.Invalid, "invalid floor", gate.admit, "a", 1, floor=2)
        self.assertRaisesRegex(lockd.Invalid, "invalid resource", gate.admit, None, 1)
        self.assertRaisesRegex(lockd.Invalid, "invalid object URL", guard.Object, "file:///a")

    def test_resource_is_freed_after_errors(self) -> None:
        gate = guard.Gate(AllValid())
        with self.assertRaises(KeyError), gate.serialize("a", 2):
            self.assertEqual((is_free(gate, "a"), is_free(gate, "b")), (False, True))
            raise KeyError
        with self.assertRaises(guard.StaleToken), gate.serialize("a", 1):
            pass
        self.assertTrue(is_free(gate, "a"))

    def test_wsgi_generator_keeps_its_resource_until_it_is_closed(self) -> None:
        gate, free = guard.Gate(AllValid()), []

        def app(_environ: object, _start_response: object) -> Iterator[bytes]:
            try:
                yield b"data"
            finally:
                free.append(is_free(gate, "a"))

        body: Any = gate.wsgi(app, "a")({"HTTP_LOCKD_TOKEN": "1"}, None)
        self.assertEqual(next(iter(body)), b"data")
        body.close()
        self.assertEqual([*free, is_free(gate, "a")], [False, True])

    def test_wsgi_statuses(self) -> None:
        for serialize in (False, True):
            app = guard.Gate(AllValid()).wsgi(
                ok, "a", serialize=serialize, exempt=lambda e: e["PATH_INFO"] == "/health"
            )
            self.assertEqual([wsgi_status(app, token) for token in ("", "x", 2, 1, 2)], [428, 400, 200, 412, 200])
            self.assertEqual(wsgi_status(app, "", "/health"), 200)


class AsyncGateTest(unittest.IsolatedAsyncioTestCase):
    async def test_token_is_checked_after_waiting_and_cancellation_frees_the_position(self) -> None:
        gate, order = guard.Gate(AllValid()), []

        async def run(token: int) -> None:
            async with gate.serialize("a", token):
                order.append(token)

        def run_in_thread() -> None:
            with gate.serialize("a", 4):
                order.append(4)

        async with gate.serialize("a", 1):
            tasks = [asyncio.create_task(run(token)) for token in (9, 3, 2)]
            await asyncio.sleep(0)
            tasks[0].cancel()
            tasks.append(asyncio.create_task(asyncio.to_thread(run_in_thread)))
            await asyncio.wait(tasks[:1])
            self.assertEqual(order, [])
        results = await asyncio.gather(*tasks, return_exceptions=True)
        self.assertIsInstance(results[2], guard.StaleToken)
        self.assertEqual(order, [3, 4])

    async def test_asgi_statuses(self) -> None:
        for serialize in (False, True):
            app = guard.Gate(AllValid()).asgi(asgi_ok, "a", serialize=serialize)
            statuses = [(await asgi_response(app, token))["status"] for token in ("", "x", 2, 1, 2)]
            self.assertEqual(statuses, [428, 400, 200, 412, 200])
            self.assertEqual((await asgi_response(app, "", "lifespan"))["type"], "app")
            self.assertEqual((await asgi_response(app, 2, "websocket"))["type"], "websocket.close")

    async def test_asgi_application_keeps_its_resource(self) -> None:
        gate = guard.Gate(AllValid())

        async def app(_scope: object, _receive: object, send: Any) -> None:
            await send(is_free(gate, "a"))

        self.assertIs(await asgi_response(gate.asgi(app, "a"), 1), False)
        self.assertTrue(is_free(gate, "a"))


class Cluster:
    """Reports the holders of the lock "pool". It is unavailable while it has none."""

    def __init__(self, *held: int) -> None:
        self.held = held

    def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]:
        if name != "pool" or not self.held:
            raise lockd.Unavailable(name)
        return [token for token in tokens if token in self.held]


class AsyncCluster:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]:
        return self.cluster.valid_tokens(name, tokens)


class ClusterTest(unittest.IsolatedAsyncioTestCase):
    async def test_every_request_is_verified(self) -> None:
        cluster = Cluster()
        wsgi = [guard.Holders(cluster, "pool").wsgi(ok)]
        asgi = [guard.AsyncHolders(AsyncCluster(cluster), "pool").asgi(asgi_ok)]
        for serialize in (False, True):
            wsgi.append(guard.Gate(cluster).wsgi(ok, "pool", serialize=serialize))
            asgi.append(guard.Gate(cluster).asgi(asgi_ok, "pool", serialize=serialize))
            asgi.append(guard.Gate(AsyncCluster(cluster)).asgi(asgi_ok, "pool", serialize=serialize))
        for cluster.held, token, status in (
            ((2,), 1, 412),  # the first request after a restart
            ((2,), 9, 412),  # must not raise the fence
            ((2,), 2, 200),
            ((3,), 2, 412),  # another process has served 3
            ((3, 4), 3, 200),
            ((), 3, 503),
            ((3, 4), 3, 200),
        ):
            statuses = [wsgi_status(app, token) for app in wsgi]
            statuses += [(await asgi_response(app, token))["status"] for app in asgi]
            self.assertEqual(statuses, [status] * len(statuses), (cluster.held, token))

    def test_wrong_kind_of_client(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "use AsyncHolders", guard.Holders, AsyncCluster(Cluster()), "pool")
        self.assertRaisesRegex(lockd.Invalid, "use Holders", guard.AsyncHolders, Cluster(), "pool")
        self.assertRaisesRegex(lockd.Invalid, "use a Client", guard.Gate(AsyncCluster(Cluster())).wsgi, ok, "pool")


class PausedCluster:
    """Reads its holders at the start of a query, and responds when the test allows it."""

    def __init__(self) -> None:
        self.held, self.queries = {1, 2}, list[list[int]]()
        self.responses = asyncio.Queue["Exception | None"]()

    async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]:
        self.queries.append(sorted(tokens))
        valid = [token for token in tokens if token in self.held]
        if error := await self.responses.get():
            raise error
        return valid


class WrappedClientTest(unittest.IsolatedAsyncioTestCase):
    async def test_each_query_runs_in_the_context_of_its_caller(self) -> None:
        tenant = contextvars.ContextVar[int]("tenant")

        class Tenants:
            async def valid_tokens(self, name: str, tokens: Iterable[int]) -> list[int]:
                await asyncio.sleep(0)
                return [token for token in tokens if token == tenant.get()]

        holders = guard.AsyncHolders(Tenants(), "pool")

        async def admit(caller: int, token: int) -> None:
            tenant.set(caller)
            await holders.admit(token)

        results = await asyncio.gather(admit(1, 1), admit(1, 1), admit(2, 2), admit(2, 1), return_exceptions=True)
        self.assertEqual([result and type(result) for result in results], [None, None, None, guard.StaleToken])

    def test_queries_of_the_clients_are_shared(self) -> None:
        for client in lockd.Client(), lockd.AsyncClient():
            self.assertTrue(_verifier._is_shareable(client))


@mock.patch.multiple(_verifier, _MAX_DELAY=TIMEOUT, _MAX_SHARED_WAIT=TIMEOUT, _is_shareable=lambda _: True)
class SharedQueryTest(unittest.IsolatedAsyncioTestCase):
    async def admit_during_a_query(self) -> list[asyncio.Future[None]]:
        """Admit token 1, and during its query the stale token 1, the new token 3 and token 2."""
        self.cluster = PausedCluster()
        holders = guard.AsyncHolders(self.cluster, "pool")
        tasks: list[asyncio.Future[None]] = [asyncio.ensure_future(holders.admit(1))]
        await asyncio.sleep(0)
        self.cluster.held = {2, 3}
        tasks += [asyncio.ensure_future(holders.admit(token)) for token in (2, 1, 3, 3)]
        await asyncio.sleep(0)
        return tasks

    async def respond(self, tasks: list[asyncio.Future[None]], *errors: Exception | None) -> list[object]:
        for error in (*errors, *[None] * len(tasks)):
            self.cluster.responses.put_nowait(error)
        results = await asyncio.wait_for(asyncio.gather(*tasks, return_exceptions=True), TIMEOUT / 6)
        return [result and type(result) for result in results]

    async def test_callers_share_the_next_query(self) -> None:
        results = await self.respond(await self.admit_during_a_query())
        self.assertEqual(results, [None, None, guard.StaleToken, None, None])
        self.assertEqual(self.cluster.queries, [[1], [1, 2, 3]])

    async def test_failure_affects_one_caller(self) -> None:
        results = await self.respond(await self.admit_during_a_query(), None, lockd.Unavailable())
        self.assertEqual(results, [None, lockd.Unavailable, guard.StaleToken, None, None])

    async def test_cancellation_affects_one_caller(self) -> None:
        for canceled in range(5):
            tasks = await self.admit_during_a_query()
            tasks[canceled].cancel()
            want: list[object] = [None, None, guard.StaleToken, None, None]
            want[canceled] = asyncio.CancelledError
            self.assertEqual(await self.respond(tasks), want)

    def test_threads_share_the_next_query(self) -> None:
        resume, client = threading.Event(), mock.Mock()
        client.valid_tokens.side_effect = lambda _, tokens: resume.wait(TIMEOUT) and tokens
        gate = guard.Gate(client)
        with ThreadPoolExecutor(8) as pool:
            first = pool.submit(gate.admit, "a", 1, floor=1)
            wait_until(lambda: client.valid_tokens.called)
            others = [pool.submit(gate.admit, "a", token, floor=1) for token in range(2, 9)]
            wait_until(lambda: len(gate._queries._latest["a"].tokens) == len(others))
            resume.set()
        self.assertEqual([future.result() for future in (first, *others)], [None] * 8)
        self.assertEqual((client.valid_tokens.call_count, gate._queries._latest), (2, {}))


class FileTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = Path(directory.name, "fence")

    def enter(self, token: int) -> None:
        with guard.fenced_file(self.path, token, timeout=0):
            pass

    def test_block_excludes_others_and_stores_the_token_first(self) -> None:
        with self.assertRaises(KeyError), guard.fenced_file(self.path, 10):
            self.assertEqual(self.path.read_text(), "10\n")
            self.assertRaises(lockd.Unavailable, self.enter, 11)
            raise KeyError
        self.assertRaises(guard.StaleToken, self.enter, 9)
        self.enter(10)

    def test_corrupt_file_is_rejected(self) -> None:
        for content in ("x\n", "\n5\n", "-1"):
            self.path.write_text(content)
            self.assertRaisesRegex(lockd.Error, "not a number", self.enter, 1)

    def test_forked_child_does_not_keep_the_lock(self) -> None:
        reader, writer = os.pipe()
        with guard.fenced_file(self.path, 1):
            if (child := os.fork()) == 0:
                os.close(writer)
                os._exit(len(os.read(reader, 1)))
        self.addCleanup(os.waitpid, child, 0)
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        self.enter(2)


@contextlib.contextmanager
def serve(get: int, put: int, fields: dict[str, str], body: bytes) -> Iterator[str]:
    """Serve fixed responses, and yield a signed URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response_only(get if self.command == "GET" else put)
            for name, value in fields.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_PUT = do_GET

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/a?signature"
        finally:
            server.shutdown()


class Bucket:
    """Stores one object, with the conditional writes of S3."""

    def __init__(self) -> None:
        self.content: Any = None
        self.before_put: list[Callable[[], object]] = []

    def send(self, request: Request) -> addinfourl:
        while request.method == "PUT" and self.before_put:
            self.before_put.pop()()
        fields, status = Message(), 200
        fields["ETag"] = etag = hashlib.sha256(self.content or b"").hexdigest()
        if request.method == "GET":
            status = 200 if self.content else 404
        elif (self.content and request.has_header("If-none-match")) or request.get_header("If-match", etag) != etag:
            status = 412
        else:
            self.content = request.data
        return addinfourl(io.BytesIO(self.content or b""), fields, request.full_url, status)


class ObjectTest(unittest.TestCase):
    def test_errors_state_the_cause_and_omit_the_signature(self) -> None:
        fenced, etag = b"lockd-fence 5\r\ndata", {"ETag": "e"}
        for get, put, fields, body, expected in (
            (200, 200, etag, b"lockd-fence 8\n", "stale token"),
            (200, 200, etag, b"5\ndata", "does not start"),
            (200, 200, etag, b"lockd-fence -1\n", "does not start"),
            (200, 200, etag, b"", "does not start"),
            (200, 200, {}, fenced, "no ETag"),
            (200, 200, {**etag, "Content-Length": "99"}, fenced, "truncated"),
            (403, 200, {}, b"AccessDenied", "AccessDenied.*s3:ListBucket"),
            (404, 404, {}, b"NoSuchBucket", "NoSuchBucket"),
            (200, 500, etag, fenced, "status 500"),
            (200, 409, etag, fenced, "concurrent modifications"),
            (200, 303, {**etag, "Location": "/moved"}, fenced, "redirect"),
        ):
            error = guard.StaleToken if expected == "stale token" else guard.StoreError
            with self.subTest(expected), serve(get, put, fields, body) as url:
                with self.assertRaisesRegex(error, expected) as caught:
                    guard.Object(url).read(7)
                self.assertNotIn("signature", str(caught.exception))

    def test_write_is_conditional_and_limited_in_size(self) -> None:
        bucket = Bucket()
        fenced = guard.Object("http://127.0.0.1/a", send=bucket.send)
        bucket.before_put.append(lambda: fenced.read(2))
        self.assertRaises(guard.StaleToken, fenced.write, 1, b"late")
        bucket.before_put.append(lambda: fenced.read(3))
        self.assertRaises(guard.StaleToken, fenced.write, 2, b"late")
        fenced.write(3, b"a\r\n\x00\xff")
        self.assertEqual(fenced.read(4), b"a\r\n\x00\xff")
        fenced.write(4, "")
        self.assertEqual(bucket.content, b"lockd-fence 4\n")
        self.assertRaisesRegex(guard.StoreError, "64 MiB", fenced.write, 4, bytes(64 << 20))
