"""Drives redis-py's Lock. driver_test.go describes the protocol.

Usage: driver.py CA_FILE [RESP_VERSION]
"""

# mypy: disable-error-code="import-not-found,import-untyped"

import functools
import json
import sys
from typing import Any

import redis


@functools.cache
def connect(url: str) -> Any:
    options: dict[str, Any] = {}
    if url.startswith("rediss:"):
        options["ssl_ca_certs"] = sys.argv[1]
    if len(sys.argv) > 2:
        options["protocol"] = int(sys.argv[2])
    return redis.Redis.from_url(url, **options)


def handle(request: dict[str, Any]) -> dict[str, object]:
    seconds = request["seconds"]
    lock = connect(request["url"]).lock(request["name"], timeout=seconds or None)
    if request["op"] == "acquire":
        return {"ok": True, "value": lock.local.token.decode()} if lock.acquire(blocking=False) else {"ok": False}
    lock.local.token = request["value"].encode()
    try:
        if request["op"] == "extend":
            # The first call sets the TTL, and the second call adds to it.
            lock.extend(seconds / 2, replace_ttl=True)
            lock.extend(seconds / 2)
        else:
            lock.release()
    except redis.exceptions.LockNotOwnedError:
        return {"ok": False}
    return {"ok": True}


def main() -> None:
    for line in sys.stdin:
        try:
            response = handle(json.loads(line))
        except redis.RedisError as error:
            response = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
