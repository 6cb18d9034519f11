"""A replica that uses APScheduler or Celery. doc.go specifies its behavior."""

# mypy: disable-error-code="import-not-found,import-untyped"

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import lockd

# Celery's pool processes inherit the client through a fork.
client = lockd.Client(ttl=2)
patient = lockd.Client(ttl=300)
once_hourly = lockd.run_once("jobs/hourly", at_least="1h", client=patient)
once_work = lockd.run_once("jobs/work", at_least="1s", client=client)

INTERVAL = 0.5
POLL_INTERVAL = 0.05
PERIOD = 2


def append_line(path: str, *words: object) -> None:
    with open(path, "a") as file:
        file.write(" ".join(map(str, (os.environ["LOCKD_IDENTITY"], *words))) + "\n")


def report(*words: object) -> None:
    append_line("events", *words)


class Run:
    def __init__(self, job: str) -> None:
        self.job, self.id, self.lock = job, uuid.uuid4().hex, lockd.current_lock()
        self.report("start")

    def report(self, kind: str) -> None:
        report(self.job, kind, self.id, self.lock.token)

    def is_released(self) -> bool:
        return os.path.exists(self.id)

    def stop(self) -> None:
        self.report("stop")
        self.report("lost" if self.lock.lost else "held")


def hourly() -> str:
    return Run("hourly").id


def work() -> str:
    run = Run("work")
    while run.lock.held and not run.is_released():
        time.sleep(POLL_INTERVAL)
    run.stop()
    return run.id


async def async_hourly() -> str:
    return hourly()


async def async_work() -> str:
    run = Run("work")
    try:
        while not run.is_released():  # noqa: ASYNC110 (only a cancellation reports the loss)
            await asyncio.sleep(POLL_INTERVAL)
    finally:
        run.stop()
    return run.id


class FirstRunError(Exception):
    pass


class Call:
    """A call of the job "periodic"."""

    def __init__(self) -> None:
        self.outcome, self.start = "skipped", time.time()

    def run(self) -> None:
        try:
            os.mkdir(f"period-{int(self.start // PERIOD)}")
        except FileExistsError:
            self.outcome = "succeeded"
        else:
            self.outcome = "failed"
            raise FirstRunError

    async def run_async(self) -> None:
        self.run()


@contextlib.contextmanager
def reported_call() -> Iterator[Call]:
    call = Call()
    with contextlib.suppress(FirstRunError):
        yield call
    append_line("calls", call.outcome, int(call.start * 1000), int(time.time() * 1000))


def periodic(every: Any) -> None:
    with reported_call() as call:
        lockd.run_once("jobs/periodic", every=every, client=patient)(call.run)()


async def async_periodic(every: Any) -> None:
    with reported_call() as call:
        await lockd.run_once("jobs/periodic", every=every, client=patient)(call.run_async)()


def report_outcome(job: str, result: object) -> None:
    if job == "periodic":
        return
    if result is None or isinstance(result, lockd.Missed):
        report(job, "skip")
    elif isinstance(result, lockd.Unavailable):
        report(job, "error")


def start_apscheduler(scheduler: Any, hourly_job: Any, work_job: Any, periodic_job: Callable[[Any], object]) -> None:
    from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED
    from apscheduler.triggers.cron import CronTrigger

    trigger = CronTrigger(second=f"*/{PERIOD}", timezone="Europe/Berlin")
    scheduler.add_job(periodic_job, trigger, args=[trigger], id="periodic")
    for name, job in {"hourly": once_hourly(hourly_job), "work": once_work(work_job)}.items():
        scheduler.add_job(job, "interval", seconds=INTERVAL, id=name, max_instances=2, misfire_grace_time=None)
    scheduler.add_listener(
        lambda event: report_outcome(event.job_id, event.exception or event.retval),
        EVENT_JOB_EXECUTED | EVENT_JOB_ERROR,
    )
    scheduler.start()


def run_threads() -> None:
    from apscheduler.schedulers.blocking import BlockingScheduler

    start_apscheduler(BlockingScheduler(timezone="UTC"), hourly, work, periodic)


async def run_asyncio() -> None:
    from apscheduler.schedulers.asyncio import AsyncIOScheduler

    start_apscheduler(AsyncIOScheduler(timezone="UTC"), async_hourly, async_work, async_periodic)
    await asyncio.Event().wait()


def run_celery() -> None:
    from celery import Celery, beat, signals

    def bound_work(task: Any, argument: str) -> str:
        assert task.request.id and argument == "argument"
        return work()

    def single_periodic() -> None:
        # Standbys wait through an outage, so several of them could occupy the whole pool.
        with open(os.environ["LOCKD_IDENTITY"] + ".lock", "w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return
            periodic(PERIOD)

    app = Celery(broker="memory://")
    app.task(name="periodic")(single_periodic)
    app.task(name="hourly")(once_hourly(hourly))
    app.task(name="work", bind=True)(once_work(bound_work))
    app.conf.update(
        beat_schedule={
            "hourly": {"task": "hourly", "schedule": INTERVAL},
            "work": {"task": "work", "schedule": INTERVAL, "args": ["argument"]},
            # A crontab has no seconds, and an interval is not aligned with the periods.
            "periodic": {"task": "periodic", "schedule": PERIOD / 2},
        },
        broker_transport_options={"polling_interval": POLL_INTERVAL},
        worker_prefetch_multiplier=0,  # with a limit, this transport pauses for seconds
    )
    signals.task_postrun.connect(lambda task, retval, **_: report_outcome(task.name, retval), weak=False)
    # Beat runs in a thread, because the in-memory broker does not connect processes.
    signals.worker_ready.connect(lambda **_: beat.EmbeddedService(app, thread=True).start(), weak=False)
    client.holders("jobs/work")  # connect before the fork
    app.worker_main(
        ["worker", "--pool=prefork", "--concurrency=3", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    )


if __name__ == "__main__":
    {"threads": run_threads, "asyncio": lambda: asyncio.run(run_asyncio()), "celery": run_celery}[sys.argv[1]]()
