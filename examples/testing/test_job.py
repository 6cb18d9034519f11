from concurrent.futures import ThreadPoolExecutor

from job import settle

from lockd import Lost
from lockd.testing import Node


def test_job_stops_when_its_lock_is_lost(lockd_node: Node) -> None:
    orders = list(range(100))
    job = ThreadPoolExecutor().submit(settle, orders)
    lockd_node.lose("orders")  # waits until the job holds the lock
    assert isinstance(job.exception(), Lost)
    assert orders, "the job settled all orders without its lock"
