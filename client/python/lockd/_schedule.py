"""Converts the option every to the text of a schedule, which only the node parses.

The objects of APScheduler and Celery are translated, because their dialects differ from cron's.
"""

from __future__ import annotations

import datetime
import itertools
import re
import reprlib
import sys
from collections.abc import Collection
from numbers import Real
from typing import Any, Protocol, Union, cast

from . import _arguments
from ._durations import Duration, format_duration, nanoseconds
from .errors import Rejected, invalid, wrong_type

_MAX_SIZE = 512
_RANGES = {
    "second": range(60),
    "minute": range(60),
    "hour": range(24),
    "day": range(1, 32),
    "month": range(1, 13),
    "day_of_week": range(7),  # 0 is Sunday
}
_SUNDAY = datetime.datetime(2023, 1, 1)
_ZONE_NAME = re.compile(r"(?!(?i:local))[A-Za-z][\w/+-]+")


class _CronTrigger(Protocol):
    """The class of that name in APScheduler 3."""

    fields: Any
    timezone: Any


class _Crontab(Protocol):
    """The class celery.schedules.crontab."""

    day_of_month: Any


Schedule = Union[Duration, _CronTrigger, _Crontab]
"""A cron expression such as "0 3 * * * Europe/Berlin", a duration of up to one hour, APScheduler's
CronTrigger, or Celery's crontab."""


def schedule_text(every: Schedule) -> str:
    if isinstance(every, str):
        if not every.strip():
            raise invalid("invalid every: must not be empty")
        return _arguments.text("every", every, _MAX_SIZE)
    if isinstance(every, (Real, datetime.timedelta)):
        return format_duration(nanoseconds("every", cast(Duration, every)))
    if _is_instance(every, "apscheduler.triggers.cron", "CronTrigger") and hasattr(every, "fields"):
        return _translate_trigger(every)
    if _is_instance(every, "celery.schedules", "crontab"):
        return _translate_crontab(every)
    raise wrong_type(
        f'invalid every {reprlib.repr(every)}: expected text such as "0 3 * * * Europe/Berlin", a duration, '
        "APScheduler's CronTrigger or Celery's crontab"
    )


def provisional_text(every: Schedule) -> str:
    """Like schedule_text, for a check at import time, when Celery may not be configured yet."""
    if _is_instance(every, "celery.schedules", "crontab"):
        return _format(every, _crontab_values(every), "UTC")
    return schedule_text(every)


def _is_instance(value: object, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _translate_trigger(trigger: Any) -> str:
    values = {}
    for field in trigger.fields:
        if field.name not in _RANGES:
            if str(field) != "*":
                raise _untranslatable(trigger, f"cron has no field for the {field.name}")
        elif field.name == "day" and re.search("[a-z]", str(field)):
            raise _untranslatable(trigger, "its day is not a number")
        else:
            values[field.name] = [number for number in _RANGES[field.name] if _matches(field, number)]
    return _format(trigger, values, trigger.timezone)


def _matches(field: Any, number: int) -> bool:
    """Return whether a field of a CronTrigger includes a value, which is numbered as in cron."""
    change: Any = {"day": 1 + number} if field.name == "day_of_week" else {field.name: number}
    moment = _SUNDAY.replace(**change)
    return bool(field.get_next_value(moment) == field.get_value(moment))


def _translate_crontab(crontab: Any) -> str:
    # The app of a crontab defaults to the one that was created last, which any task can change.
    app = (sys.modules["celery"].current_task or crontab).app
    return _format(crontab, _crontab_values(crontab), app.timezone)


def _crontab_values(crontab: Any) -> dict[str, Any]:
    if crontab.nowfun:
        raise _untranslatable(crontab, "its nowfun replaces the time zone of the app")
    fields = [0], crontab.minute, crontab.hour, crontab.day_of_month, crontab.month_of_year, crontab.day_of_week
    return dict(zip(_RANGES, fields))


def _format(source: object, values: dict[str, Any], zone: object) -> str:
    """Return the cron expression for the times that match all fields."""
    fields = {name: _format_field(values[name], allowed) for name, allowed in _RANGES.items()}
    if fields["day"] != "*" and fields["day_of_week"] != "*":
        raise _untranslatable(source, "cron cannot require both a day of the month and a day of the week")
    if not _ZONE_NAME.fullmatch(str(zone)):
        raise _untranslatable(source, "its time zone has no name such as Europe/Berlin")
    if fields["second"] == "0":
        del fields["second"]
    return " ".join((*fields.values(), str(zone)))


def _format_field(values: Collection[int], allowed: range) -> str:
    numbers = sorted(values)
    if numbers == list(allowed):
        return "*"
    if len(numbers) > 2 and numbers == list(allowed[:: numbers[1] - numbers[0]]):
        return f"*/{numbers[1] - numbers[0]}"
    terms = []
    for _, consecutive in itertools.groupby(numbers, lambda number: number - numbers.index(number)):
        first, *rest = consecutive
        terms.append(f"{first}-{rest[-1]}" if rest else str(first))
    return ",".join(terms)


def _untranslatable(source: object, cause: str) -> Rejected:
    return invalid(f"invalid every {source}: {cause} (pass a cron expression as text instead)")
