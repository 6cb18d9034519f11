"""Node discovery, and the opening of connections."""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import os
import random
import ssl
from collections.abc import Collection
from typing import Any

from . import _clock, wire
from ._config import Config, parse_endpoint
from ._connection import CONNECTION_ERRORS, Connection
from ._direct_io import bypass
from ._log import RepeatedWarning
from ._lookup import Lookup, Resolver
from ._loop import Loop, open_socket
from ._messages import Node, Welcome, decode, decode_list
from ._prefer import Ranking
from .errors import Rejected, error_for_code, invalid
from .wire import Fields

_LOOKUP_TIMEOUT, _CONNECT_TIMEOUT, _HANDSHAKE_TIMEOUT = 60, 5, 30  # seconds
_QUICK_LOOKUP = 0.05  # seconds; the next endpoint is dialed while a slower lookup continues
_ADDRESS_DELAY = 0.25  # seconds between the attempts on a name's addresses (RFC 8305, section 5)
_WARNING_DELAY = 2  # seconds without a connection
_QUICK_HANDSHAKE = 0.25  # seconds; a slower one indicates a busy cluster, which needs no second one
_PREFERRED_NODE_TIMEOUT = 0.2  # seconds for connecting to a preferred node if another one works
_FAILURE_PENALTY = 30 * wire.SECOND  # for which a failed address is not preferred
_NAME_MISMATCH_CODES = (62, 64)  # OpenSSL's verification errors for a host name and an IP address


def backoff(failures: int) -> float:
    """Return the retry delay in seconds, using exponential backoff with jitter."""
    return 0.025 * (1 << min(failures, 5)) * random.uniform(0.75, 1)


class Dialer:
    """Tracks the addresses of a cluster's nodes and opens connections to them."""

    def __init__(self, config: Config) -> None:
        self.connections: set[Connection] = set()
        self.last_error = ""  # cause of the most recent connection failure
        self.ranking = Ranking(config.prefer)
        self._config = config
        security, max_wait = config.security, config.response_timeout / 2
        self._resolver = Resolver(max_wait)
        self._files = Lookup("reading the certificate and credential files", security.load, max_wait, security.current)
        self._discovered_addresses: list[str] = []
        self._cluster = [wire.NO_ID, wire.NO_ID]  # cluster ID and incarnation
        self._failed_at: dict[str, int] = {}
        self._disk_stall, self._disk_stall_until = "", 0
        # Whether the current cluster has ever reported a leader. Until it has, the client may
        # switch to another cluster, because the node that it reached first may be left over from
        # before a restore.
        self._had_leader = False
        self._unreachable_warning = RepeatedWarning("cannot reach any lockd node, retrying: %s")
        self._certificate_warning = RepeatedWarning("cannot connect to lockd, retrying: %s")

    def record_disk_stall(self, text: str) -> None:
        """Record a node's report that requests are waiting for a disk."""
        self._disk_stall, self._disk_stall_until = text, wire.now() + 2 * wire.SECOND

    @property
    def disk_stall(self) -> str:
        """A description of a recently reported disk stall, or an empty string."""
        return f"cluster disk is stalled: {self._disk_stall}" if wire.now() < self._disk_stall_until else ""

    def update(self, conn: Connection, leader: int, nodes: list[Fields] | None) -> None:
        """Record the leader and members that a node reported on conn.

        The report is ignored if the client has since switched to another cluster.
        """
        if conn in self.connections:
            # A member list without a leader may be outdated, for example if it comes from a
            # removed node. In that case, keep the addresses that are already known.
            known_addresses = self._discovered_addresses if self._had_leader and not leader else []
            self.ranking.leader, self.ranking.nodes = leader, decode_list(Node, nodes)
            reported = (node.address for node in self.ranking.nodes if node.address)
            self._discovered_addresses = list({*known_addresses, *reported})
            self._had_leader = self._had_leader or leader != 0

    def _handle_welcome(self, conn: Connection, fields: Fields) -> None:
        """Record a Welcome message.

        Raises Rejected if the node belongs to another cluster and the client may not switch to it.
        """
        welcome = decode(Welcome, fields)
        cluster, incarnation, leader = welcome.cluster, welcome.incarnation, welcome.leader
        known_cluster, known_incarnation = self._cluster
        # A new node may not have received the incarnation yet.
        incarnations = {incarnation, known_incarnation} - {wire.NO_ID}
        if cluster != known_cluster or len(incarnations) > 1:
            if known_cluster != wire.NO_ID and (self._had_leader or not leader):
                raise error_for_code(wire.WRONG_CLUSTER, "the node belongs to another cluster")
            for old in [old for old in self.connections if old.handshake_done]:
                old.close()  # a session must never use two clusters
            self._cluster, self._had_leader = [cluster, incarnation], False
        elif incarnation != wire.NO_ID:
            self._cluster = [cluster, incarnation]
        conn.handshake_done, conn.incarnation, self.last_error = True, incarnation, ""
        conn.node, conn.had_leader = welcome.node, leader != 0
        self._unreachable_warning.reset()
        self._certificate_warning.reset()
        self.update(conn, leader, welcome.nodes)
        if not self._had_leader:
            self.deprioritize(conn.address)

    def deprioritize(self, address: str) -> None:
        """Move an address to the end of the dialing order."""
        self._failed_at[address] = wire.now()

    def addresses(self) -> list[str]:
        """Return all addresses in dialing order, with recently failed addresses last."""
        configured = self._config.endpoints
        return sorted(
            {*configured, *self._discovered_addresses},
            key=lambda a: (self._failed_at.get(a, 0), a not in configured, random.random()),
        )

    def close_with(self, loop: Loop) -> None:
        """Close all connections, and the stopped event loop that they belong to."""
        loop.cancel_tasks()
        for conn in list(self.connections):
            conn.close()
        # Run one more iteration, in which the sockets are closed.
        loop.run_until_complete(asyncio.sleep(0))
        loop.close()

    def detach(self) -> None:
        """Close the sockets in a forked child, so that nodes can detect the parent's exit."""
        with open(os.devnull, "rb") as null:
            for conn in self.connections:
                if conn.socket and conn.socket.fileno() >= 0:
                    os.dup2(null.fileno(), conn.socket.fileno(), inheritable=False)

    async def connect(self, avoid: Collection[int] = (), *, for_watch: bool = False) -> Connection:
        """Connect to any node, and then to a preferred one if that is quick. May raise Rejected.

        The nodes whose IDs are in avoid are never preferred.
        """
        conn = await self._connect_to_any()
        if conn.handshake_time >= _QUICK_HANDSHAKE:
            return conn
        try:
            better = await self.connect_to_better(conn, avoid, for_watch=for_watch)
        except BaseException:
            conn.close()
            raise
        if better:
            conn.close()
        return better or conn

    async def connect_to_better(
        self, conn: Connection, avoid: Collection[int] = (), *, for_watch: bool = False
    ) -> Connection | None:
        """Return a connection to a node that ranks above that of conn, if one responds quickly."""
        for node in self.ranking.better_than(conn.node, for_watch):
            failed_at = self._failed_at.get(node.address)
            failed_recently = failed_at is not None and wire.now() - failed_at < _FAILURE_PENALTY
            if node.id in avoid or not node.address or failed_recently:
                continue
            if better := await self._probe(node):
                return better
            self.deprioritize(node.address)
        return None

    async def _probe(self, node: Node) -> Connection | None:
        """Return a connection to the node, or None if the node is slow or has no leader."""
        attempts = {node.address: asyncio.create_task(self._dial_quietly(node.address))}
        try:
            conn = await _wait_for_attempt(attempts, _PREFERRED_NODE_TIMEOUT)
        finally:
            _abandon(attempts)
        # An advertised address can lead to another node, for example through a load balancer.
        if conn and (conn.node != node.id or not conn.had_leader):
            conn.close()
            return None
        return conn

    async def _dial_quietly(self, address: str) -> Connection | None:
        try:
            return await self._dial(address)
        except (*CONNECTION_ERRORS, Rejected, asyncio.TimeoutError):
            return None

    async def _connect_to_any(self) -> Connection:
        """Dial the nodes until one completes the handshake, or raise Rejected.

        A slow attempt continues concurrently with attempts on other nodes.
        """
        attempts: dict[str, asyncio.Task[Connection | None]] = {}
        errors: dict[str, Exception] = {}
        rounds, warn_at = itertools.count(), _clock.monotonic() + _WARNING_DELAY
        try:
            while True:
                for address in self.addresses():
                    if address not in attempts:
                        attempts[address] = asyncio.create_task(self._try_dial(address, errors))
                        conn = await _wait_for_attempt(attempts, _QUICK_LOOKUP)
                        if not conn and address in attempts and not self._resolver.is_pending(*parse_endpoint(address)):
                            conn = await _wait_for_attempt(attempts, self._config.response_timeout - _QUICK_LOOKUP)
                        if conn:
                            return conn
                causes = "; ".join(_describe(address, errors.get(address)) for address in self.addresses())
                self._handle_rejections(errors)  # may clear errors
                if _clock.monotonic() >= warn_at:
                    self._unreachable_warning.log(causes)
                delay = min(backoff(next(rounds)), self._config.response_timeout)
                if conn := await _wait_for_attempt(attempts, delay):
                    return conn
        finally:
            _abandon(attempts)

    def _handle_rejections(self, errors: dict[str, Exception]) -> None:
        """Handle non-retryable rejections once every address has failed."""
        if any(address not in errors for address in self.addresses()):
            return
        rejections = [e for e in errors.values() if isinstance(e, Rejected) and e.code not in wire.RETRYABLE_CODES]
        # The cluster was restored or recreated, so restart from the configured endpoints.
        if any(error.code == wire.WRONG_CLUSTER for error in rejections):
            self._cluster, self._discovered_addresses = [wire.NO_ID, wire.NO_ID], []
            errors.clear()
        elif self._files.pending or self._config.security.is_settling():
            errors.clear()  # a file may have been outdated or incomplete
        elif rejections:
            raise rejections[0]

    async def _try_dial(self, address: str, errors: dict[str, Exception]) -> Connection | None:
        try:
            return await self._dial(address)
        except ssl.SSLCertVerificationError as error:
            remedy = "check that LOCKD_CACERT or ca_file is the cluster's CA certificate"
            if error.verify_code in _NAME_MISMATCH_CODES:
                remedy = "use an address in the certificate, or set LOCKD_SERVER_NAME or server_name"
            errors[address] = error_for_code(
                wire.UNAUTHENTICATED, f"verify certificate of {address}: {error.verify_message} ({remedy})"
            )
        except (ConnectionResetError, BrokenPipeError, ssl.SSLError) as error:
            text = str(error) or "connection closed"
            errors[address] = ConnectionError(text + self._config.security.rejection_hint())
        except (*CONNECTION_ERRORS, Rejected, asyncio.TimeoutError) as error:
            errors[address] = error
        self.deprioritize(address)
        self.last_error = _describe(address, errors[address])
        # A node reports a bad certificate with a TLS alert, which a connection reset can overtake.
        if problem := self._config.security.certificate_problem():
            self.last_error = f"{problem} ({self.last_error})"
            self._certificate_warning.log(self.last_error)
        return None

    async def _dial(self, address: str) -> Connection:
        """Race the IP addresses of an endpoint until one completes the handshake or all fail."""
        host, port = parse_endpoint(address)
        try:
            targets = await asyncio.wait_for(self._resolver.resolve(host, port), _LOOKUP_TIMEOUT)
        except asyncio.TimeoutError:
            raise OSError(f"resolving {host} has timed out") from None
        if self._config.security.loopback_only:
            targets = self._require_loopback(address, targets)
        if len(targets) == 1:
            return await self._dial_target(address, targets[0])
        attempts: dict[Any, asyncio.Task[Connection | None]] = {}
        errors: dict[Any, Exception] = {}

        async def attempt(target: Any) -> Connection | None:
            try:
                return await self._dial_target(address, target)
            except (*CONNECTION_ERRORS, Rejected, asyncio.TimeoutError) as error:
                errors[target] = error
                return None

        try:
            # An address that has failed is tried again for as long as another one is silent.
            for target in itertools.cycle(targets):
                if target not in attempts:
                    attempts[target] = asyncio.create_task(attempt(target))
                if conn := await _wait_for_attempt(attempts, _ADDRESS_DELAY):
                    return conn
                if errors.keys() >= set(targets):
                    raise max(errors.values(), key=lambda error: isinstance(error, (Rejected, ssl.SSLError)))
        finally:
            _abandon(attempts)
        raise OSError(f"no address for {host}")

    def _require_loopback(self, address: str, targets: list[Any]) -> list[Any]:
        """Return the targets of an endpoint that are on loopback, or raise an error if none is.

        The error is permanent only for a configured endpoint. A client that reaches the cluster
        through a local proxy also learns the nodes' own addresses, and must outlast a restart of
        that proxy.
        """
        if local := [target for target in targets if _is_loopback(target)]:
            return local
        text = (
            "a credential is not sent beyond loopback without TLS; configure TLS (LOCKD_CACERT or ca_file), "
            "or set LOCKD_INSECURE=true to allow plaintext"
        )
        raise invalid(f"connect to {address}: {text}") if address in self._config.endpoints else ConnectionError(text)

    async def _dial_target(self, address: str, target: Any) -> Connection:
        host, _ = parse_endpoint(address)
        security = self._config.security
        tls, credential = await self._files.get() if security.has_files else security.current
        server_name = (security.server_name or host) if tls else None

        conn, start = Connection(self, address), _clock.monotonic()

        async def open_transport() -> None:
            sock = await open_socket(target)
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_connection(lambda: conn, sock=sock, ssl=tls, server_hostname=server_name)
            conn.direct = bypass(sock, transport)
            conn.loop = loop if isinstance(loop, Loop) else None

        try:
            await asyncio.wait_for(open_transport(), _CONNECT_TIMEOUT)
            cluster = self._cluster if self._had_leader else [wire.NO_ID, wire.NO_ID]
            conn.send(wire.HELLO, ["lockd", 1, 1, 1, *cluster, "lockd-python/1", credential, 0, 0, 0])
            kind, welcome = await conn.read(_HANDSHAKE_TIMEOUT)
            if kind != wire.WELCOME:
                raise ConnectionError(f"unexpected message type 0x{kind:02x}, expected Welcome")
            self._handle_welcome(conn, welcome)
        except BaseException:
            conn.close()
            raise
        conn.handshake_time = _clock.monotonic() - start
        return conn


def _is_loopback(target: Any) -> bool:
    """Return whether a connection to an address from socket.getaddrinfo stays on this host."""
    *_, (host, *_) = target
    ip = ipaddress.ip_address(host)
    if isinstance(ip, ipaddress.IPv6Address):
        ip = ip.ipv4_mapped or ip
    return ip.is_loopback or ip.is_unspecified


def _describe(address: str, error: Exception | None) -> str:
    return f"{address}: {(str(error) or type(error).__name__) if error else 'no response'}"


async def _wait_for_attempt(attempts: dict[str, asyncio.Task[Connection | None]], timeout: float) -> Connection | None:
    """Wait up to timeout seconds for an attempt to finish, and return its connection, if any.

    Finished attempts are removed from attempts.
    """
    if attempts:
        await asyncio.wait(attempts.values(), timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
    else:
        await asyncio.sleep(timeout)
    for address in list(attempts):
        if attempts[address].done() and (conn := attempts.pop(address).result()):
            return conn
    return None


def _abandon(attempts: dict[str, asyncio.Task[Connection | None]]) -> None:
    for attempt in attempts.values():
        attempt.cancel()
        attempt.add_done_callback(_close_unused)


def _close_unused(attempt: asyncio.Task[Connection | None]) -> None:
    if not attempt.cancelled() and (conn := attempt.result()):
        conn.close()
