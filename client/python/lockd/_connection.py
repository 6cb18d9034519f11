"""A connection to a node, which sends and receives frames."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Protocol, cast

from . import wire
from ._direct_io import DirectIO
from ._loop import Loop
from ._messages import DiskStalled, Goodbye, Nodes, decode
from .errors import Rejected, error_for_code
from .wire import Fields

# Errors caused by a broken connection or a malformed message.
CONNECTION_ERRORS = (OSError, ValueError, LookupError, TypeError)
_READ_SIZE = 1 << 15
_HEADER_SIZE = wire.HEADER.size


class Abandoned(ConnectionError):
    """The client has closed a working connection, because a borrower left its stream in doubt."""


class Owner(Protocol):
    """The part of a Dialer that its connections use."""

    connections: set[Connection]

    def update(self, conn: Connection, leader: int, nodes: list[Fields] | None) -> None: ...

    def record_disk_stall(self, text: str) -> None: ...


class Connection(asyncio.BufferedProtocol):
    """A connection to a node. Its user either calls read for each message, or subscribes."""

    def __init__(self, owner: Owner, address: str) -> None:
        self.address = address
        self.handshake_done = False
        self.incarnation = wire.NO_ID
        self.node = 0  # the node's ID
        self.had_leader = False  # whether Welcome named a leader
        self.handshake_time = 0.0  # seconds from the start of the dial until Welcome
        self.received_at = 0  # time at which data last arrived
        self.socket: Any = None
        self.direct: DirectIO | None = None  # for the callers to which the connection is lent
        self.loop: Loop | None = None  # set if the event loop can collect output
        self._owner, self._pack = owner, wire.new_packer()
        self._chunk, self._received = memoryview(bytearray(_READ_SIZE)), bytearray()
        self._is_abandoned = False  # whether a borrower may have lost a part of the stream
        self._changed, self._paused = asyncio.Event(), False
        self._error: Exception | None = None  # the reason why nothing more can be received
        self._on_message: Callable[[Connection, int, Fields], None] | None = None

    @property
    def is_open(self) -> bool:
        return self in self._owner.connections and not self._error

    def is_idle(self) -> bool:
        """Return whether the stream is between two frames in both directions."""
        return self.direct is not None and not self._received and not self._error and self.direct.is_idle()

    def send(self, kind: int, fields: Fields, write: Callable[[bytes], None] | None = None) -> None:
        if not self._transport.is_closing():
            body = self._pack(fields)
            frame = wire.HEADER.pack(len(body) + 1, kind) + body
            if write:
                write(frame)
            elif not self.loop or (output := self.loop.output) is None:
                self._transport.write(frame)
            else:
                output.setdefault(self._transport, bytearray()).extend(frame)

    def unread(self, data: bytes) -> None:
        """Keep data that a borrower has read, until resume delivers it."""
        self._received += data

    def resume(self, failure: Exception | None) -> None:
        """Continue after a loan. After a failure, the stream cannot be used."""
        if failure:
            self._error, self._is_abandoned = failure, True
            self._transport.abort()
        if failure or self._received:
            asyncio.get_running_loop().call_soon(self._deliver)

    async def read(self, timeout: float) -> tuple[int, Fields]:
        """Return the type and fields of the next message.

        Raises Rejected if the node sends Goodbye. Closes the connection if no message arrives
        within timeout seconds.
        """
        if message := self._take_message():
            return message
        timer = asyncio.get_running_loop().call_later(timeout, self.close)
        try:
            while not (message := self._take_message()):
                if self._error:
                    raise self._error
                self._resume()
                self._changed.clear()
                await self._changed.wait()
        finally:
            timer.cancel()
        return message

    def subscribe(
        self, on_message: Callable[[Connection, int, Fields], None], on_error: Callable[[Connection, Exception], None]
    ) -> None:
        """Pass the messages to on_message, and then the error that read would raise to on_error."""
        self._on_message, self._on_error = on_message, on_error
        self._resume()
        asyncio.get_running_loop().call_soon(self._deliver)

    def close(self) -> None:
        if self in self._owner.connections:
            self._owner.connections.remove(self)
            if self.loop:
                self.loop.flush()
            self._transport.abort()

    # The event loop calls the next four methods.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport, self.socket = cast(asyncio.Transport, transport), transport.get_extra_info("socket")
        self._owner.connections.add(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._chunk

    def buffer_updated(self, nbytes: int) -> None:
        self.received_at = wire.now()
        self._received += self._chunk[:nbytes]
        self._deliver()

    def connection_lost(self, exc: Exception | None) -> None:
        when = "" if self.handshake_done else " during the handshake"
        self._error = self._error or exc or ConnectionResetError(f"connection closed{when}")
        self._deliver()

    def _deliver(self) -> None:
        if not self._on_message:
            self._changed.set()
            if len(self._received) >= _READ_SIZE and not self._error and not self._paused:
                self._paused = True
                self._transport.pause_reading()  # until read needs more
            return
        try:
            while self._received and not self._is_abandoned and (message := self._take_message()):
                self._on_message(self, *message)
            if self._error:
                raise self._error
        except (*CONNECTION_ERRORS, Rejected) as error:
            self._on_message = None
            self._on_error(self, error)

    def _resume(self) -> None:
        if self._paused and not self._error:
            self._paused = False
            self._transport.resume_reading()

    def _take_message(self) -> tuple[int, Fields] | None:
        """Remove and return the first message, if it has arrived completely."""
        if not (frame := split_frame(self._received)):
            return None
        kind, fields, size = frame
        del self._received[:size]
        if kind == wire.GOODBYE:
            goodbye = decode(Goodbye, fields)
            raise error_for_code(goodbye.code, goodbye.text)
        if kind == wire.NODES:
            members = decode(Nodes, fields)
            self._owner.update(self, members.leader, members.nodes)
        if kind == wire.DISK_STALLED:
            self._owner.record_disk_stall(decode(DiskStalled, fields).text)
        return kind, fields


def split_frame(data: bytes | bytearray) -> tuple[int, Fields, int] | None:
    """Return the type, the fields and the size of the first frame, if it is complete."""
    if len(data) < _HEADER_SIZE:
        return None
    length, kind = wire.HEADER.unpack_from(data)
    if not 2 <= length <= wire.MAX_FRAME_SIZE:
        raise ConnectionError("invalid frame: the address is not a lockd client port, or it requires TLS")
    size = _HEADER_SIZE + length - 1
    return (kind, wire.unpack(data[_HEADER_SIZE:size]), size) if len(data) >= size else None
