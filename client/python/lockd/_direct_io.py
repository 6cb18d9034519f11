"""Reads and writes the socket of an idle asyncio transport, without its event loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
from typing import Any

MAX_WRITE = 4096  # bytes; the send buffer of an idle socket has room for them
_READ_SIZE = 1 << 15


class Transfer:
    """The data of one request and its response, which stays exact if an exception interrupts it.

    A signal handler usually runs just after a system call. A result that list.extend takes from map
    is stored before that, because both are native code.
    """

    __slots__ = ("is_in_doubt", "received", "size", "written")

    def __init__(self) -> None:
        self.size = 0  # the number of bytes to write
        self.written: list[int] = []  # the result of send
        self.received: list[bytes] = []
        self.is_in_doubt = False  # set while TLS has data that the other fields do not show

    def is_torn(self) -> bool:
        """Return whether the stream cannot be continued."""
        return self.is_in_doubt or (bool(self.written) and self.written[0] < self.size)


class DirectIO:
    """Bypasses a plaintext transport. After an OSError, the connection is unusable."""

    def __init__(self, sock: socket.socket, transport: asyncio.Transport) -> None:
        self.socket, self._transport = sock, transport

    def is_idle(self) -> bool:
        """Return whether the transport is open and has no buffered data."""
        return not self._transport.is_closing() and not self._transport.get_write_buffer_size()

    def write(self, data: bytes, transfer: Transfer) -> None:
        transfer.size = len(data)
        transfer.written.extend(map(self.socket.send, (data,)))
        if transfer.written[0] < transfer.size:
            raise ConnectionError("the send buffer is full")

    def read(self, transfer: Transfer) -> None:
        """Add the data that has arrived to the transfer, as at most one item."""
        try:
            transfer.received.extend(map(self.socket.recv, (_READ_SIZE,)))
        except BlockingIOError:
            return
        if not transfer.received[-1]:
            raise ConnectionResetError("connection closed")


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

    def write(self, data: bytes, transfer: Transfer) -> None:
        transfer.is_in_doubt = True
        self._tls.write(data)
        super().write(self._outgoing.read(), transfer)
        transfer.is_in_doubt = False

    def read(self, transfer: Transfer) -> None:
        transfer.is_in_doubt = True
        super().read(transfer)
        if transfer.received:
            self._incoming.write(transfer.received[0])
            transfer.received[0] = self._decrypt()
        transfer.is_in_doubt = False

    def _decrypt(self) -> bytes:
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
