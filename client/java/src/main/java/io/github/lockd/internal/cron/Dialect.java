package io.github.lockd.internal.cron;

import io.github.lockd.internal.util.InvalidArgumentException;
import io.github.lockd.internal.util.Text;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * The cron notation of a scheduler. A translation names the days of the week, which the schedulers
 * number differently. It leaves the validation of the other fields to the node.
 */
public enum Dialect {
    /** Numbers the days from 0 to 7, which are both Sunday. */
    SPRING(0),
    /** Numbers the days from 1, which is Sunday, to 7. */
    QUARTZ(1);

    private static final int DAY_OF_MONTH = 3;
    private static final int MONTH = 4;
    private static final int DAY_OF_WEEK = 5;
    private static final int YEAR = 6;
    private static final int LAST_DAY = 7;
    private static final int SECONDS_PER_HOUR = 3600;
    private static final List<String> DAYS = List.of("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT");
    private static final String DAY = "(?:0?[0-7]|" + String.join("|", DAYS) + ")";
    private static final Pattern DAY_IN_MONTH = Pattern.compile("(?<day>" + DAY + ")#?(?<week>L|(?<=#)[1-5])");
    private static final Pattern DAY_RANGE =
            Pattern.compile("(?:\\*|(?<first>" + DAY + ")(?:-(?<last>" + DAY + "))?)(?:/(?<step>[1-7]))?");
    /** Matches a number of a day, but not that of a week or a step. */
    private static final Pattern DAY_NUMBER = Pattern.compile("(^|[,-])\\d|\\*/");
    private static final Pattern STEP_AFTER_NAME = Pattern.compile("[A-Z]/");
    private static final Pattern WEEKDAY_PAST_MONTH = Pattern.compile("(29|30|31)W");

    /** The lowest number of Sunday. */
    private final int sunday;

    Dialect(int sunday) {
        this.sunday = sunday;
    }

    /** Rejects a schedule in the node's notation that would mean other days to Quartz. */
    public static void rejectAmbiguousDays(String schedule) {
        // Quartz requires "?" as the day of the month if it has days of the week.
        String[] fields = fields(schedule.replaceFirst("^\\s*(CRON_)?TZ=\\S*", ""));
        if (fields.length > DAY_OF_WEEK && fields[DAY_OF_MONTH].equals("?")
                && DAY_NUMBER.matcher(fields[DAY_OF_WEEK]).find()) {
            throw invalid(schedule, "day 1 is Sunday in Quartz, but Monday in Spring and cron; "
                    + "name the days, as in MON-FRI, or use Schedule.quartz or Schedule.spring");
        }
    }

    /** Returns an expression and its zone in the node's notation. */
    public String translate(String expression, ZoneId zone) {
        String[] fields = fields(expression);
        try {
            boolean isMacro = this == SPRING && fields.length == 1 && fields[0].startsWith("@");
            return (isMacro ? fields[0].toLowerCase(Locale.ROOT) : translate(fields)) + " " + nameOf(zone);
        } catch (InvalidArgumentException e) {
            throw invalid(expression, e.getMessage());
        }
    }

    private String translate(String[] fields) {
        boolean hasYear = this == QUARTZ && fields.length == YEAR + 1;
        require(fields.length == YEAR || hasYear, "it has " + fields.length + " fields instead of 6");
        require(!hasYear || fields[YEAR].equals("*"), "a job cannot be limited to certain years");
        for (int i = 0; i < fields.length; i++) {
            fields[i] = fields[i].equals("?") ? "*" : fields[i].replaceAll("(^|,)/", "$1*/");
        }
        String daysOfMonth = fields[DAY_OF_MONTH];
        String daysOfWeek = fields[DAY_OF_WEEK];
        require(daysOfMonth.equals("*") || daysOfWeek.equals("*"),
                "it requires both a day of the month and a day of the week; restrict only one, as in MON#1");
        // Quartz ignores such a step, and the number of SUN depends on the version of Spring.
        require(!STEP_AFTER_NAME.matcher(this == QUARTZ ? fields[MONTH] + daysOfWeek : daysOfWeek).find(),
                "a step cannot follow a name; list the values");
        require(this == QUARTZ || !(daysOfMonth.contains("*/") || daysOfWeek.contains("*/")),
                "the first day of */N depends on the version of Spring; state it, as in 1/2");
        require(this == SPRING || !(daysOfWeek.contains("#") && daysOfWeek.contains(",")),
                "Quartz ignores a part of a list of days that contains #");
        require(!WEEKDAY_PAST_MONTH.matcher(daysOfMonth).find(),
                "the meaning of 29W to 31W in a shorter month depends on the scheduler; use LW");
        if (!daysOfWeek.equals("*")) {
            fields[DAY_OF_WEEK] =
                    Arrays.stream(daysOfWeek.split(",", -1)).map(this::nameDays).collect(Collectors.joining(","));
        }
        return String.join(" ", Arrays.copyOf(fields, YEAR));
    }

    /** Translates one element of a list of days of the week. */
    private String nameDays(String element) {
        if (this == QUARTZ && element.equals("L")) {
            return dayName(LAST_DAY);
        }
        Matcher inMonth = DAY_IN_MONTH.matcher(element);
        if (inMonth.matches()) {
            return dayName(dayNumber(inMonth.group("day"))) + "#" + inMonth.group("week");
        }
        Matcher range = DAY_RANGE.matcher(element);
        require(range.matches(), Text.quote(element) + " is not a day of the week or a range of days");
        int first = range.group("first") == null ? sunday : dayNumber(range.group("first"));
        int last = range.group("first") == null || range.group("step") != null ? LAST_DAY : first;
        if (range.group("last") != null) {
            last = dayNumber(range.group("last"));
        }
        if (last < first) {
            last += DAYS.size();
        }
        int step = range.group("step") == null ? 1 : Integer.parseInt(range.group("step"));
        List<String> names = new ArrayList<>();
        for (int day = first; day <= last; day += step) {
            names.add(dayName(day));
        }
        return String.join(",", names);
    }

    private int dayNumber(String day) {
        int number = DAYS.contains(day) ? DAYS.indexOf(day) + sunday : Integer.parseInt(day);
        require(number >= sunday, "the days of the week start at " + sunday);
        return number;
    }

    private String dayName(int number) {
        return DAYS.get((number - sunday) % DAYS.size());
    }

    /** Returns the name of a zone in the IANA database, which lacks IDs such as GMT+02:00. */
    private static String nameOf(ZoneId zone) {
        if (!(zone.normalized() instanceof ZoneOffset offset)) {
            return zone.getId();
        }
        require(offset.getTotalSeconds() % SECONDS_PER_HOUR == 0,
                "the zone " + zone + " has no name; use one such as Asia/Kolkata");
        int hours = offset.getTotalSeconds() / SECONDS_PER_HOUR;
        return hours == 0 ? "UTC" : String.format(Locale.ROOT, "Etc/GMT%+d", -hours); // these names invert the sign
    }

    private static String[] fields(String expression) {
        return expression.strip().toUpperCase(Locale.ROOT).split("\\s+");
    }

    private static void require(boolean condition, String problem) {
        if (!condition) {
            throw new InvalidArgumentException(problem);
        }
    }

    private static InvalidArgumentException invalid(String schedule, String problem) {
        return new InvalidArgumentException("invalid schedule " + Text.quote(schedule) + ": " + problem);
    }
}
