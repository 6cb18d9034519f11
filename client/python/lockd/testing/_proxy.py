"""The TCP proxy between the code under test and the node."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import Any, cast

from .. import _green, wire
from .._config import parse_endpoint
from .._loop import numeric_address, open_socket
from .._tasks import Tasks

_BUFFER_SIZE = 1 << 16
# A retryable rejection. It names the cause, whereas a bare close suggests wrong TLS settings.
_GOODBYE = wire.pack([wire.FAILOVER_CODES[0], "the test called disconnect()"])


class Proxy:
    """Forwards connections to a node. All methods except the constructor run in one event loop."""

    def __init__(self, listener: socket.socket, address: str) -> None:
        self._listener, self._address = listener, parse_endpoint(address)
        self._clients: set[socket.socket] = set()
        self._tasks = Tasks()
        self._connected = True

    async def start(self) -> None:
        """Accept connections until the event loop stops."""
        self._listener.setblocking(False)
        asyncio.get_running_loop().add_reader(self._listener.fileno(), self._accept)

    async def disconnect(self) -> None:
        """Close all connections, and every new one until reconnect is called."""
        self._connected = False
        for client in self._clients:
            _shut_down(client)
        await self._tasks.join()

    async def reconnect(self) -> None:
        self._connected = True

    def _accept(self) -> None:
        try:
            fd, _ = cast(Any, self._listener)._accept()  # accept() can return a monkey-patched socket
        except (BlockingIOError, ConnectionError):
            return
        client: socket.socket = _green.original("socket", "socket")(fileno=fd)
        if self._connected:
            self._clients.add(client)
            self._tasks.start(self._forward(client)).add_done_callback(lambda _: self._remove(client))
        else:
            with client, contextlib.suppress(OSError):
                client.send(wire.HEADER.pack(len(_GOODBYE) + 1, wire.GOODBYE) + _GOODBYE)

    async def _forward(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), await open_socket(numeric_address(*self._address)) as node:
            for end in (client, node):
                end.setblocking(False)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.gather(_copy(client, node), _copy(node, client))

    def _remove(self, client: socket.socket) -> None:
        self._clients.remove(client)
        client.close()


async def _copy(source: socket.socket, target: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while data := await loop.sock_recv(source, _BUFFER_SIZE):
            await loop.sock_sendall(target, data)
    _shut_down(source)
    _shut_down(target)


def _shut_down(end: socket.socket) -> None:
    """End a connection. Unlike close, this works if a forked child has a copy of the socket."""
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
