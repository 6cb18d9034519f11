"""Shards: run one worker for each shard of the pool "orders". Start several copies, then stop one.

lockd pool set orders --count 8
LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/shards/main.py
"""

import asyncio
import signal

import lockd


async def work(shard: lockd.AsyncLock) -> None:  # canceled when the shard moves or is lost
    print(f"working on shard {shard.item} with token {shard.token}", flush=True)
    await asyncio.Event().wait()  # placeholder for the shard's work


async def main() -> None:
    async with lockd.AsyncClient() as client:
        for number in signal.SIGINT, signal.SIGTERM:
            asyncio.get_running_loop().add_signal_handler(number, lambda: asyncio.create_task(client.shutdown()))
        await client.run_shards("orders", work)


asyncio.run(main())
