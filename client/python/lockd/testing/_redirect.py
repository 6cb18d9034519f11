"""Directs the clients of this process and its subprocesses to the node of the current test."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import threading
import weakref
from collections.abc import Callable

from .. import _base, _threads
from .._base import BaseClient
from .._config import Config, parse_endpoint
from .._engine import Engine
from .._security import Security
from .._worker import Worker
from ..errors import Closed, Invalid
from ._fork_server import pass_to_children

# The variables that select a cluster or describe how to connect to it.
_VARIABLES = (
    *("LOCKD_ENDPOINTS", "LOCKD_HTTP", "LOCKD_LISTEN_HTTP", "LOCKD_CONFIG"),
    *("LOCKD_TLS", "LOCKD_CACERT", "LOCKD_CERT", "LOCKD_KEY", "LOCKD_SERVER_NAME"),
    *("LOCKD_CREDENTIAL", "LOCKD_CREDENTIAL_FILE"),
)
_CLOSE_TIMEOUT = 10  # seconds

_active: list[Redirect] = []  # innermost last
_saved_variables: dict[str, str] = {}  # the values from before the outermost redirect
# Clients that have used a node, by ID, and threads that have outlived their test. Between tests,
# neither may fall back to the developer's cluster.
_redirected: weakref.WeakValueDictionary[int, BaseClient] = weakref.WeakValueDictionary()
_leftover_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()


class Redirect:
    """Gives each client of the code under test a new worker that connects to one node."""

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint
        # Keyed by process ID and client ID. The reference to the client keeps its ID unique.
        self._workers: dict[tuple[int, int], tuple[BaseClient, Worker]] = {}
        self._timeout: float | None = None
        self._original_configs: dict[Engine, Config] = {}
        self._earlier_threads = set(threading.enumerate())
        self._closed = False
        if not _active:
            _saved_variables.clear()
            _saved_variables.update({name: os.environ[name] for name in _VARIABLES if name in os.environ})
        _active.append(self)
        _install_hooks()
        _update_environment()

    def worker_for(self, client: BaseClient) -> Worker:
        _redirected[id(client)] = client
        key = os.getpid(), id(client)
        if key not in self._workers:
            security = Security(tls=False, credential=b"", insecure=False)
            config = dataclasses.replace(client._config, endpoints=[self.endpoint], security=security)
            _, worker = self._workers.setdefault(key, (client, Worker(config)))
            self._apply_timeout(worker.engine)
        return _stopped_worker() if self._closed else self._workers[key][1]

    def workers(self) -> list[Worker]:
        return [worker for _, worker in list(self._workers.values())]

    def limit_timeouts(self, seconds: float | None) -> None:
        """Limit the timeout of later requests. None restores the timeout of each client."""
        self._timeout = seconds
        for worker in self.workers():
            self._apply_timeout(worker.engine)

    def close(self) -> None:
        """Close the clients without waiting for the node, and restore the environment."""
        self._closed = True
        try:
            self.limit_timeouts(0)
            for stopped in [worker.close() for worker in self.workers()]:
                _threads.wait(stopped, timeout=_CLOSE_TIMEOUT)
            for worker in self.workers():
                end_parked(worker)
        finally:
            _leftover_threads.update(set(threading.enumerate()) - self._earlier_threads)
            _active.remove(self)
            _update_environment()

    def _apply_timeout(self, engine: Engine) -> None:
        config = self._original_configs.setdefault(engine, engine.config)
        if self._timeout is not None:
            config = dataclasses.replace(config, timeout=min(config.timeout, self._timeout))
        engine.config = config


def end_parked(worker: Worker) -> None:
    """Close the connections that a closed client keeps for its unreleased locks."""
    if worker.parked:
        worker.parked.end()


@functools.cache
def _install_hooks() -> None:
    _base.redirect = _find_worker
    pass_to_children(_VARIABLES, lambda: _active[-1].endpoint if _active else None)


def _update_environment() -> None:
    values = _saved_variables
    if _active:
        # The node has no HTTP port. LOCKD_HTTP only keeps the CLI away from the default one.
        values = dict.fromkeys(("LOCKD_ENDPOINTS", "LOCKD_HTTP"), _active[-1].endpoint)
    for name in _VARIABLES:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)


def _find_worker(client: BaseClient) -> Worker | None:
    """Return the worker that a client must use, or None if it keeps its own."""
    active, redirected = list(_active), id(client) in _redirected
    if client._has_explicit_endpoints:
        for redirect in active:
            if redirect.endpoint in client._config.endpoints:
                return redirect.worker_for(client)
        if not redirected and not _uses_developer_cluster(client):
            return None
    if active:
        return active[-1].worker_for(client)
    if redirected or threading.current_thread() in _leftover_threads:
        return _stopped_worker()
    return None


def _uses_developer_cluster(client: BaseClient) -> bool:
    """Return whether a client has an endpoint from LOCKD_ENDPOINTS, or the default address."""
    addresses = set()
    for endpoint in ("127.0.0.1", "localhost", *_saved_variables.get("LOCKD_ENDPOINTS", "").replace(",", " ").split()):
        with contextlib.suppress(Invalid):
            addresses.add(parse_endpoint(endpoint))
    return not addresses.isdisjoint(map(parse_endpoint, client._config.endpoints))


@functools.cache
def _stopped_worker() -> Worker:
    """Return a closed worker whose error explains why it is closed."""

    def reject(action: Callable[[], object]) -> None:
        raise Closed("the client's test node has stopped (use the lockd_node fixture or lockd.testing.Node)")

    worker = Worker(Config(endpoints=[], ttl=0, grace=0, identity=None, timeout=0))
    worker.close()
    worker.call_soon = reject
    return worker
