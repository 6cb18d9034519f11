from concurrent.futures import ThreadPoolExecutor

import pytest
from job import settle_orders

import lockd
from lockd.testing import Node


def test_job_stops_when_its_lock_is_lost(lockd_node: Node) -> None:
    job = ThreadPoolExecutor().submit(settle_orders)
    lockd_node.lose("orders/settle")
    with pytest.raises(lockd.Lost):
        job.result(timeout=5)
