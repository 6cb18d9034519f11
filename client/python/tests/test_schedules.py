"""Tests the translation of the schedules of APScheduler and Celery."""

from __future__ import annotations

import datetime
from typing import Any

from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger
from celery import Celery
from celery.schedules import crontab

import lockd
from lockd._schedule import schedule_text
from tests.support import DISTANT_MONTH, ClientTest


class ScheduleTest(ClientTest):
    def assert_translation(self, every: lockd.Schedule, text: str) -> None:
        self.assertEqual(schedule_text(every), text)
        # The node accepts the text. A plain hold keeps the job from running.
        with self.other.lock(self.name), self.assertRaises(lockd.Missed):
            self.client.lock(self.name, every=every, wait=0)

    def test_trigger(self) -> None:
        cases: dict[str, dict[str, Any]] = {
            "* * * * *": {"minute": "*"},
            "0 3 * * *": {"hour": 3},
            "*/20 * * * * *": {"second": "*/20"},
            "5,25,45 8-10,22 * * *": {"minute": "5/20", "hour": "8-10,22"},
            "0 0 * * 1": {"day_of_week": 0},
            "0 0 * * 1-5": {"day_of_week": "mon-fri"},
            "0 0 * * 0,6": {"day_of_week": "5-6"},
            "0 0 * * 0-1,3,5": {"day_of_week": "*/2"},
            "0 0 */10 * *": {"day": "*/10"},
            "0 0 1 2-4 *": {"month": "feb-apr"},
        }
        for text, fields in cases.items():
            with self.subTest(text):
                self.assert_translation(CronTrigger(**fields, timezone="Asia/Kolkata"), f"{text} Asia/Kolkata")

    def test_crontab(self) -> None:
        app = Celery(set_as_current=False)
        cases: dict[str, dict[str, Any]] = {
            "* * * * *": {},
            "* 3 * * *": {"hour": 3},
            "*/15 * * * 0": {"minute": "*/15", "day_of_week": "sunday"},
            "0 3 * * 0-1,5-6": {"minute": 0, "hour": 3, "day_of_week": "fri-mon"},
            "0 0 1-7,15 */3 *": {"minute": 0, "hour": 0, "day_of_month": "1-7,15", "month_of_year": "*/3"},
        }
        for text, fields in cases.items():
            with self.subTest(text):
                self.assert_translation(crontab(**fields, app=app), f"{text} UTC")

    def test_celery_can_be_configured_after_the_decoration(self) -> None:
        app = Celery(set_as_current=False)
        yearly = crontab(minute=0, hour=3, day_of_month=1, month_of_year=DISTANT_MONTH, app=app)
        job = lockd.run_once(self.name, every=yearly, client=self.client)(lambda: "ran")
        app.conf.timezone = "America/New_York"
        self.assertEqual(schedule_text(yearly), f"0 3 1 {DISTANT_MONTH} * America/New_York")
        self.assertEqual([job(), job()], ["ran", None])

    def test_zone_is_that_of_the_running_task(self) -> None:
        app, daily = Celery(set_as_current=False), crontab(minute=0, hour=3)
        app.conf.timezone = "America/New_York"

        def report() -> str:
            return schedule_text(daily)

        self.assertEqual(app.task(report, shared=False)(), "0 3 * * * America/New_York")

    def test_schedule_without_an_equivalent_is_rejected(self) -> None:
        cases: list[tuple[str, Any]] = [
            ("cannot require both", CronTrigger(day="1-7", day_of_week="mon", timezone="UTC")),
            ("cannot require both", crontab(day_of_month="1-7", day_of_week="mon")),
            ("nowfun", crontab(hour=3, nowfun=datetime.datetime.now)),
            ("no field for the week", CronTrigger(week="*/2", timezone="UTC")),
            ("no field for the year", CronTrigger(year=2030, timezone="UTC")),
            ("not a number", CronTrigger(day="2nd mon", timezone="UTC")),
            ("expected text", IntervalTrigger(hours=1, timezone="UTC")),
        ]
        for message, every in cases:
            self.assertRaisesRegex(lockd.Invalid, message, lockd.run_once, self.name, every=every)

    def test_zone_without_a_name_is_rejected(self) -> None:
        trigger, app = CronTrigger(hour=3, timezone="UTC"), Celery(set_as_current=False)
        trigger.timezone = datetime.timezone(datetime.timedelta(hours=2))
        app.conf.enable_utc = False
        for every in trigger, crontab(hour=3, app=app):
            self.assertRaisesRegex(lockd.Invalid, "time zone has no name", schedule_text, every)
