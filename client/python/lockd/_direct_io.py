"""Reads and writes the socket of an idle asyncio transport, without its event loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
from typing import Any

MAX_WRITE = 4096  # bytes; the send buffer of an idle socket has room for them
_READ_SIZE = 1 << 15


class DirectIO:
    """Bypasses a plaintext transport. After an OSError, the connection is unusable."""

    def __init__(self, sock: socket.socket, transport: asyncio.Transport) -> None:
        self.socket, self._transport = sock, transport

    def is_idle(self) -> bool:
        """Return whether the transport is open and has no buffered data."""
        return not self._transport.is_closing() and not self._transport.get_write_buffer_size()

    def write(self, data: bytes) -> None:
        if self.socket.send(data) < len(data):
            raise ConnectionError("the send buffer is full")

    def read(self) -> bytes:
        """Return the data that has arrived, which may be empty."""
        try:
            data = self.socket.recv(_READ_SIZE)
        except BlockingIOError:
            return b""
        if not data:
            raise ConnectionResetError("connection closed")
        return data


class _DirectTLS(DirectIO):
    """Bypasses a TLS transport, through the private buffers that it has since Python 3.11."""

    def __init__(self, sock: socket.socket, transport: Any) -> None:
        protocol = transport._ssl_protocol
        super().__init__(sock, protocol._transport)
        self._tls: ssl.SSLObject = transport.get_extra_info("ssl_object")
        self._incoming: ssl.MemoryBIO = protocol._incoming
        self._outgoing: ssl.MemoryBIO = protocol._outgoing
        self._backlog = protocol._write_backlog

    def is_idle(self) -> bool:
        is_buffered = self._backlog or self._outgoing.pending or self._incoming.pending or self._tls.pending()
        return not is_buffered and super().is_idle()

    def write(self, data: bytes) -> None:
        self._tls.write(data)
        super().write(self._outgoing.read())

    def read(self) -> bytes:
        self._incoming.write(super().read())
        data = b""
        while self._incoming.pending or self._tls.pending():
            try:
                record = self._tls.read(_READ_SIZE)
            except ssl.SSLWantReadError:
                break
            if not record:
                raise ConnectionResetError("connection closed")
            data += record
        return data


def bypass(sock: socket.socket, transport: asyncio.Transport) -> DirectIO | None:
    """Return direct access to the socket of a transport, or None if its TLS layer is unknown."""
    if not transport.get_extra_info("ssl_object"):
        return DirectIO(sock, transport)
    try:
        return _DirectTLS(sock, transport)
    except AttributeError:
        return None
