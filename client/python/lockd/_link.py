"""Connections to nodes, and the search for a node that answers."""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import random
import ssl

from . import wire
from ._config import Config, host_and_port
from .errors import Refused, refusal
from .wire import Fields

log = logging.getLogger("lockd")

LINK_ERRORS = (OSError, ValueError, LookupError, TypeError)  # a connection broke, or a message has the wrong shape
_CONNECT_SECONDS, _WELCOME_SECONDS = 5, 30
_ROUNDS_BEFORE_WARNING = 6


def backoff(failures: int) -> float:
    return 0.025 * (1 << min(failures, 5)) * random.uniform(0.75, 1)


class Link:
    """A connection to a node."""

    def __init__(self, directory: Directory, address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.address = address
        self.welcomed = False
        self.incarnation = wire.NOBODY
        self.socket = writer.get_extra_info("socket")
        self._directory, self._reader, self._writer = directory, reader, writer
        directory.links.add(self)

    def send(self, kind: int, fields: Fields) -> None:
        if self in self._directory.links and not self._writer.is_closing():
            body = wire.pack(fields)
            self._writer.write(wire.HEADER.pack(len(body) + 1, kind) + body)

    async def read(self, seconds: float | None = None) -> tuple[int, Fields]:
        """Returns the next message. Goodbye raises Refused. The connection ends if nothing comes within the seconds."""
        timer = asyncio.get_running_loop().call_later(seconds, self.close) if seconds else None
        try:
            length, kind = wire.HEADER.unpack(await self._reader.readexactly(wire.HEADER.size))
            if not 2 <= length <= wire.FRAME_MAX:
                raise ConnectionError("this is not the client port of lockd, or it needs TLS")
            fields = wire.unpack(await self._reader.readexactly(length - 1))
        except asyncio.IncompleteReadError:
            hint = " before Welcome: check the port, TLS and the client's certificate" if self.incarnation == wire.NOBODY else ""
            raise ConnectionError("the connection ended" + hint) from None
        finally:
            if timer:
                timer.cancel()
        if kind == wire.GOODBYE:
            raise refusal(fields[0], fields[1])
        if kind == wire.NODES:
            self._directory.update(self, fields[0], fields[1])
        return kind, fields

    def close(self) -> None:
        if self in self._directory.links:
            self._directory.links.remove(self)
            self._writer.transport.abort()


class Directory:
    """Knows the nodes of one cluster, and connects to them."""

    def __init__(self, config: Config) -> None:
        self.links: set[Link] = set()
        self.problem = ""  # why the last connection could not be made
        self._config = config
        self._learned: list[str] = []
        self._cluster = [wire.NOBODY, wire.NOBODY]  # its id and its incarnation
        self._failed_at: dict[str, int] = {}
        self._had_leader = False  # if not, a cluster with a leader can replace this one

    def update(self, link: Link, leader: int, nodes: list[Fields] | None) -> None:
        """Records the leader and the members, unless the link belongs to a cluster that was replaced."""
        if link in self.links:
            # A list without a leader removes no address, because it may come from a removed node.
            kept = self._learned if self._had_leader and not leader else []
            self._learned = list({*kept, *(node[2] for node in nodes or [] if node[2])})
            self._had_leader = self._had_leader or leader != 0

    def _welcomed(self, link: Link, welcome: Fields) -> None:
        """Records a Welcome. Raises Refused if it comes from another cluster that cannot replace the current one."""
        cluster, incarnation, leader = welcome[1], welcome[2], welcome[7]
        known = {incarnation, self._cluster[1]} - {wire.NOBODY}  # a new node may not have the incarnation yet
        if cluster != self._cluster[0] or len(known) > 1:
            if self._cluster[0] != wire.NOBODY and (self._had_leader or not leader):
                raise refusal(wire.WRONG_CLUSTER, "the node belongs to another cluster")
            for old in [old for old in self.links if old.welcomed]:
                old.close()  # a session must never use two clusters
            self._cluster, self._had_leader = [cluster, incarnation], False
        elif incarnation != wire.NOBODY:
            self._cluster = [cluster, incarnation]
        link.welcomed, link.incarnation, self.problem = True, incarnation, ""
        self.update(link, leader, welcome[8])
        if not self._had_leader:
            self.avoid(link.address)

    def avoid(self, address: str) -> None:
        """Puts an address behind all others."""
        self._failed_at[address] = wire.now()

    def addresses(self) -> list[str]:
        """Returns all addresses, the most promising first."""
        own = self._config.endpoints
        return sorted({*own, *self._learned}, key=lambda a: (self._failed_at.get(a, 0), a not in own, random.random()))

    def detach(self) -> None:
        """Gives up the sockets in the child of a fork, so that the nodes notice when the parent dies."""
        with open(os.devnull, "rb") as null:
            for link in self.links:
                if link.socket and link.socket.fileno() >= 0:
                    os.dup2(null.fileno(), link.socket.fileno(), inheritable=False)

    async def connect(self) -> Link:
        """Tries the nodes until one sends Welcome, or raises Refused. A slow attempt goes on beside the next ones."""
        attempts: dict[str, asyncio.Task[Link | None]] = {}
        errors: dict[str, Exception] = {}
        rounds = itertools.count()
        try:
            while True:
                for address in self.addresses():
                    if address not in attempts:
                        attempts[address] = asyncio.create_task(self._attempt(address, errors))
                        if link := await _first(attempts, self._config.patience):
                            return link
                self._judge(errors)
                if (failures := next(rounds)) == _ROUNDS_BEFORE_WARNING:
                    log.warning("no node of lockd answers, still trying: %s", self.problem or ", ".join(attempts))
                if link := await _first(attempts, min(backoff(failures), self._config.patience)):
                    return link
        finally:
            for attempt in attempts.values():
                attempt.cancel()
                attempt.add_done_callback(_close_unused)

    def _judge(self, errors: dict[str, Exception]) -> None:
        """Acts on refusals, once every address has failed."""
        if any(address not in errors for address in self.addresses()):
            return
        final = [e for e in errors.values() if isinstance(e, Refused) and e.code not in wire.REPEAT]
        if any(error.code == wire.WRONG_CLUSTER for error in final):  # it was restored, or made anew
            self._cluster, self._learned = [wire.NOBODY, wire.NOBODY], []
            errors.clear()
        elif final:
            raise final[0]

    async def _attempt(self, address: str, errors: dict[str, Exception]) -> Link | None:
        try:
            return await self._dial(address)
        except ssl.SSLCertVerificationError as error:
            errors[address] = refusal(wire.UNAUTHENTICATED, f"the certificate of {address}: {error.verify_message}")
        except (*LINK_ERRORS, Refused, asyncio.TimeoutError) as error:
            errors[address] = error
        self.avoid(address)
        self.problem = f"{address}: {str(errors[address]) or type(errors[address]).__name__}"
        return None

    async def _dial(self, address: str) -> Link:
        config = self._config
        host, port = host_and_port(address)
        opening = asyncio.open_connection(host, port, ssl=config.tls, server_hostname=config.server_name if config.tls else None)
        link = Link(self, address, *await asyncio.wait_for(opening, _CONNECT_SECONDS))
        cluster = self._cluster if self._had_leader else [wire.NOBODY, wire.NOBODY]
        try:
            link.send(wire.HELLO, ["lockd", 1, 1, 1, *cluster, "lockd-python/1", config.credential, 0, 0, 0])
            kind, welcome = await link.read(_WELCOME_SECONDS)
            if kind != wire.WELCOME:
                raise ConnectionError(f"message 0x{kind:02x} came instead of Welcome")
            self._welcomed(link, welcome)
        except BaseException:
            link.close()
            raise
        return link


async def _first(attempts: dict[str, asyncio.Task[Link | None]], seconds: float) -> Link | None:
    """Waits until an attempt ends, at most for the seconds, and takes it out."""
    if attempts:
        await asyncio.wait(attempts.values(), timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
    else:
        await asyncio.sleep(seconds)
    for address in list(attempts):
        if attempts[address].done() and (link := attempts.pop(address).result()):
            return link
    return None


def _close_unused(attempt: asyncio.Task[Link | None]) -> None:
    if not attempt.cancelled() and (link := attempt.result()):
        link.close()
