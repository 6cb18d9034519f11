"""Leader election: keep one replica active. Start several copies, then kill the leader.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/elect/main.py --name worker-a
"""

import argparse
import asyncio
import contextlib
import signal

import lockd


async def main(name: str) -> None:
    """Run for election until SIGTERM or Ctrl-C, then resign so that a standby takes over."""

    async def lead(leadership: lockd.AsyncLock) -> None:  # canceled before another replica leads
        print(f"{name} is the leader, token {leadership.token}", flush=True)
        leadership.on_lost(lambda lost: print(f"{name} lost leadership: {lost}", flush=True))
        await schedule(leadership.token)

    async with lockd.AsyncClient(identity=name) as client:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(NotImplementedError):  # not supported on Windows
            loop.add_signal_handler(signal.SIGTERM, lambda: loop.create_task(client.shutdown()))
        await client.lead("scheduler", lead, value=f"{name}.example.org:8080")


async def schedule(token: int) -> None:
    """Placeholder for the leader's work."""
    while True:
        await asyncio.sleep(1)
        print("scheduling with token", token, flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--name", default="worker", help="name of this replica")
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(parser.parse_args().name))
