"""A small client for lockd: level 1 of client/README.md. It needs msgpack (Debian: python3-msgpack).

    session = small.Session("127.0.0.1:7400")
    token = session.acquire("jobs/nightly")
    while session.holds(token) and there_is_more():
        do_a_little(token)
    session.release("jobs/nightly", token)

One thread calls acquire, release and close. When one of them raises Lost, nothing is held any more: open another Session.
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

HELLO, WELCOME, KEEPALIVE, KEEPALIVE_ANSWER, OPEN, CLOSE, ACQUIRE, RELEASE = 1, 2, 4, 5, 0x10, 0x11, 0x12, 0x13
WAIT_OVER, REVOKED, SESSION_ENDED, REPLY, FAILURE = 0x40, 0x41, 0x42, 0x80, 0x81
GRANTED, QUEUED, REPEAT, RENEWED, ENDED = 2, 4, range(107, 114), 1, 3
SECOND, FOREVER, NO_ID = 10**9, 2**63 - 1, bytes(16)


class Lost(Exception):
    """The session is over, and with it all it held."""


class Refused(Exception):
    """The final answer to a request: its code, and perhaps a text."""


def now() -> int:
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Session:
    def __init__(self, node: str, ttl: int = 15) -> None:
        self.ttl, self.reach = ttl, ttl * SECOND * 99 // 100 - min(ttl * SECOND // 10, SECOND)
        self.news = threading.Condition()  # guards all below
        self.id = self.seq = 0
        self.answer: tuple[int, list[Any]] | None = None
        self.sent: dict[int, int] = {}
        self.held: set[int] = set()
        self.revoked: set[int] = set()
        host, port = node.rsplit(":", 1)
        self.link = socket.create_connection((host, int(port)), ttl)
        self.input = self.link.makefile("rb")
        self._send(HELLO, "lockd", 1, 1, 1, NO_ID, NO_ID, "small/1", None, 0, 0, 0, False)
        kind, fields = self._read()
        if kind != WELCOME:
            raise Refused(*fields)
        self.until = now() + self.reach  # the clock is read before Open is sent
        threading.Thread(target=self._listen, daemon=True).start()
        session = b"priv" + os.urandom(12)
        self.life = [session, self._ask(OPEN, session, ttl * SECOND, 0, None)[1]]
        threading.Thread(target=self._keep_alive, daemon=True).start()

    def acquire(self, name: str, wait: int = FOREVER) -> int:
        """Returns the token of the lock. wait is in nanoseconds; 0 is a try."""
        outcome = self._ask(ACQUIRE, self._request(), [name], 1, 0, wait, 0, False, 0, NO_ID, 0, None, None)[3]
        if outcome[0] != GRANTED:
            raise Refused(outcome[0])
        self.held.add(outcome[1])
        return int(outcome[1])

    def holds(self, token: int) -> bool:
        return now() < self.until and token in self.held and token not in self.revoked

    def release(self, name: str, token: int) -> None:
        self.held.discard(token)
        self._ask(RELEASE, self._request(), name, token)

    def close(self) -> None:
        self.held.clear()
        with contextlib.suppress(Lost):  # SessionEnded may come before the answer
            self._ask(CLOSE, self.life)
        self.until = 0

    def _request(self) -> list[Any]:
        self.seq += 1
        return [self.life, self.seq, self.seq - 1, [self.seq - 1]]

    def _ask(self, kind: int, *fields: object) -> list[Any]:
        """Sends a request until its answer is final, and returns the fields of the Reply."""
        unsure = False  # whether an earlier copy may still take effect
        with self.news:
            while True:
                self.id, self.answer = self.id + 1, None
                self._send(kind, self.id, None, *fields)
                while now() < self.until and not self.answer:
                    self.news.wait((self.until - now()) / SECOND)
                if now() >= self.until or not self.answer:
                    raise Lost("the session was not confirmed in time, or has ended")
                answered, f = self.answer
                if answered != FAILURE:
                    return f
                _, code, known, pause, text = f[:5]
                if known and code not in REPEAT:
                    self.until = 0 if unsure else self.until
                    raise Refused(code, text)
                unsure = unsure or not known
                self.news.wait_for(lambda: False, max(pause, SECOND // 40) / SECOND)

    def _keep_alive(self) -> None:
        number = 0
        while now() < self.until:
            with self.news:
                number += 1
                self.sent[number] = now()  # the clock is read before the KeepAlive is sent
                self._send(KEEPALIVE, self.life, number, 0)
            time.sleep(self.ttl / 5)

    def _listen(self) -> None:
        with self.link, self.input:
            while now() < self.until:
                try:
                    kind, f = self._read()
                except (OSError, ValueError, struct.error):
                    kind, f = SESSION_ENDED, []  # the connection broke
                with self.news:
                    if now() < self.until:  # else nothing brings the session back
                        self._take(kind, f)
                    self.news.notify_all()

    def _take(self, kind: int, f: list[Any]) -> None:
        if kind == KEEPALIVE_ANSWER and f[2] == RENEWED:
            self.until = max(self.until, self.sent.pop(f[1], 0) + self.reach)
        elif (kind == KEEPALIVE_ANSWER and f[2] == ENDED) or kind == SESSION_ENDED:
            self.until = 0
        elif kind == REVOKED:
            self.revoked.add(f[2])
        elif kind == WAIT_OVER and f[1] == self.seq:
            self.answer = kind, f[1:]
        elif (kind == FAILURE and f[0] == self.id) or (kind == REPLY and f[0] == self.id and f[3][0] != QUEUED):
            self.answer = kind, f

    def _send(self, kind: int, *fields: object) -> None:
        body = msgpack.packb(fields)
        try:
            self.link.sendall(struct.pack(">IB", len(body) + 1, kind) + body)
        except OSError:
            self.until = 0  # nothing may follow a part of a frame

    def _read(self) -> tuple[int, list[Any]]:
        length, kind = struct.unpack(">IB", self.input.read(5))
        if not 2 <= length <= 1 << 20:
            raise ValueError("this is not lockd")
        return kind, msgpack.unpackb(self.input.read(length - 1))
