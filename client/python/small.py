"""A minimal lockd client that implements level 1 of client/README.md.

    session = small.Session("127.0.0.1:7400")
    token = session.acquire("jobs/nightly")
    while session.holds(token) and has_more_work():
        do_step(token)
    session.release("jobs/nightly", token)

Call acquire(), release() and close() from a single thread. If a call raises Lost, all locks are
lost and a new Session is needed. Requires msgpack (Debian: python3-msgpack).
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import threading
import time
from typing import Any

import msgpack

HELLO, WELCOME, KEEPALIVE, KEEPALIVE_RESPONSE, OPEN, CLOSE, ACQUIRE, RELEASE = 1, 2, 4, 5, 0x10, 0x11, 0x12, 0x13
WAIT_OVER, REVOKED, SESSION_ENDED, REPLY, FAILURE = 0x40, 0x41, 0x42, 0x80, 0x81
GRANTED, QUEUED, RETRYABLE_CODES, RENEWED, ENDED = 2, 4, range(107, 114), 1, 3
SECOND, FOREVER, NO_ID = 10**9, 2**63 - 1, bytes(16)


class Lost(Exception):
    """The session has ended, and all its locks are lost."""


class Rejected(Exception):
    """The request was rejected. The arguments are the error code and an optional message."""


def now() -> int:
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Session:
    def __init__(self, node: str, ttl: int = 15) -> None:
        self.ttl, self.validity_period = ttl, ttl * SECOND * 99 // 100 - min(ttl * SECOND // 10, SECOND)
        self.condition = threading.Condition()  # guards the fields below
        self.id = self.seq = 0
        self.response: tuple[int, list[Any]] | None = None
        self.keepalive_times: dict[int, int] = {}
        self.held: set[int] = set()
        self.revoked: set[int] = set()
        host, port = node.rsplit(":", 1)
        self.sock = socket.create_connection((host, int(port)), ttl)
        self.reader = self.sock.makefile("rb")
        self._send(HELLO, "lockd", 1, 1, 1, NO_ID, NO_ID, "small/1", None, 0, 0, 0, False)
        kind, fields = self._read()
        if kind != WELCOME:
            raise Rejected(*fields)
        self.deadline = now() + self.validity_period  # read the clock before sending Open
        threading.Thread(target=self._read_loop, daemon=True).start()
        session = b"priv" + os.urandom(12)
        self.ref = [session, self._call(OPEN, session, ttl * SECOND, 0, None)[1]]
        threading.Thread(target=self._keep_alive, daemon=True).start()

    def acquire(self, name: str, wait: int = FOREVER) -> int:
        """Acquire a lock and return its token. wait is in nanoseconds; 0 means do not wait."""
        outcome = self._call(ACQUIRE, self._next_header(), [name], 1, 0, wait, 0, False, 0, NO_ID, 0, None, None)[3]
        if outcome[0] != GRANTED:
            raise Rejected(outcome[0])
        self.held.add(outcome[1])
        return int(outcome[1])

    def holds(self, token: int) -> bool:
        return now() < self.deadline and token in self.held and token not in self.revoked

    def release(self, name: str, token: int) -> None:
        self.held.discard(token)
        self._call(RELEASE, self._next_header(), name, token)

    def close(self) -> None:
        self.held.clear()
        with contextlib.suppress(Lost):  # SessionEnded may arrive before the response
            self._call(CLOSE, self.ref)
        self.deadline = 0

    def _next_header(self) -> list[Any]:
        self.seq += 1
        return [self.ref, self.seq, self.seq - 1, [self.seq - 1]]

    def _call(self, kind: int, *fields: object) -> list[Any]:
        """Send a request, retrying as needed, and return the fields of the Reply."""
        maybe_applied = False  # whether an earlier attempt may still take effect
        with self.condition:
            while True:
                self.id, self.response = self.id + 1, None
                self._send(kind, self.id, None, *fields)
                while now() < self.deadline and not self.response:
                    self.condition.wait((self.deadline - now()) / SECOND)
                if now() >= self.deadline or not self.response:
                    raise Lost("the session was not confirmed in time, or has ended")
                response_kind, body = self.response
                if response_kind != FAILURE:
                    return body
                _, code, definite, retry_after, text = body[:5]
                if definite and code not in RETRYABLE_CODES:
                    self.deadline = 0 if maybe_applied else self.deadline
                    raise Rejected(code, text)
                maybe_applied = maybe_applied or not definite
                self.condition.wait_for(lambda: False, max(retry_after, SECOND // 40) / SECOND)

    def _keep_alive(self) -> None:
        number = 0
        while now() < self.deadline:
            with self.condition:
                number += 1
                self.keepalive_times[number] = now()  # read the clock before sending the KeepAlive
                self._send(KEEPALIVE, self.ref, number, 0)
            time.sleep(self.ttl / 5)

    def _read_loop(self) -> None:
        with self.sock, self.reader:
            while now() < self.deadline:
                try:
                    kind, body = self._read()
                except (OSError, ValueError, struct.error):
                    kind, body = SESSION_ENDED, []  # the connection broke
                with self.condition:
                    if now() < self.deadline:  # an expired session must not be revived
                        self._handle_message(kind, body)
                    self.condition.notify_all()

    def _handle_message(self, kind: int, body: list[Any]) -> None:
        if kind == KEEPALIVE_RESPONSE and body[2] == RENEWED:
            self.deadline = max(self.deadline, self.keepalive_times.pop(body[1], 0) + self.validity_period)
        elif (kind == KEEPALIVE_RESPONSE and body[2] == ENDED) or kind == SESSION_ENDED:
            self.deadline = 0
        elif kind == REVOKED:
            self.revoked.add(body[2])
        elif kind == WAIT_OVER and body[1] == self.seq:
            self.response = kind, body[1:]
        elif kind in (REPLY, FAILURE) and body[0] == self.id and (kind == FAILURE or body[3][0] != QUEUED):
            self.response = kind, body

    def _send(self, kind: int, *fields: object) -> None:
        body = msgpack.packb(fields)
        try:
            self.sock.sendall(struct.pack(">IB", len(body) + 1, kind) + body)
        except OSError:
            self.deadline = 0  # the stream is unusable after a partial write

    def _read(self) -> tuple[int, list[Any]]:
        length, kind = struct.unpack(">IB", self.reader.read(5))
        if not 2 <= length <= 1 << 20:
            raise ValueError("invalid frame: the peer is not a lockd node")
        return kind, msgpack.unpackb(self.reader.read(length - 1))
