package io.github.lockd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.lockd.internal.cron.Dialect;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class ScheduleTest {
    private static void assertRejected(String cause, Executable call) {
        String message = assertThrows(IllegalArgumentException.class, call).getMessage();
        assertTrue(message.contains(cause), message);
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            1       | MON             | SUN
            7       | SUN             | SAT
            2-4,6   | TUE,WED,THU,SAT | MON,TUE,WED,FRI
            1/3     | MON,THU,SUN     | SUN,WED,SAT
            7-2     | SUN,MON,TUE     | SAT,SUN,MON
            6#3     | SAT#3           | FRI#3
            6L      | SAT#L           | FRI#L
            friL    | FRI#L           | FRI#L
            sat-sun | SAT,SUN         | SAT,SUN
            """)
    void daysAreNamed(String days, String spring, String quartz) {
        String expression = "0 0 3 ? * " + days;
        assertEquals("0 0 3 * * " + spring + " UTC", Schedule.spring(expression, "UTC").toString());
        assertEquals("0 0 3 * * " + quartz + " UTC", Dialect.QUARTZ.translate(expression, ZoneOffset.UTC));
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            SPRING | 0 0 3 * * 0       | 0 0 3 * * SUN
            SPRING | @Daily            | @daily
            QUARTZ | 0 /5 * LW * ? *   | 0 */5 * LW * *
            QUARTZ | 0 0 3 ? * L       | 0 0 3 * * SAT
            QUARTZ | 0 0 3 ? * */3     | 0 0 3 * * SUN,WED,SAT
            """)
    void notationIsTranslated(Dialect dialect, String expression, String expected) {
        assertEquals(expected + " Europe/Berlin", dialect.translate(expression, ZoneId.of("Europe/Berlin")));
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            SPRING | 0 0 3 1-7 * MON     | both a day of the month and a day of the week
            SPRING | 0 0 3 */2 * *       | version of Spring
            SPRING | 0 3 * * *           | 5 fields
            SPRING | 0 0 3 * * 8         | not a day of the week
            QUARTZ | 0 0 3 ? * 0         | start at 1
            QUARTZ | 0 0 3 * * ? 2030    | years
            QUARTZ | 0 0 3 ? * MON-FRI/2 | step
            QUARTZ | 0 0 3 1 JAN/3 ?     | step
            QUARTZ | 0 0 3 31W * ?       | shorter month
            QUARTZ | 0 0 3 ? * 2#1,3     | list
            """)
    void inexactTranslationIsRejected(Dialect dialect, String expression, String cause) {
        assertRejected(cause, () -> dialect.translate(expression, ZoneOffset.UTC));
    }

    @ParameterizedTest
    @ValueSource(strings = {"0 0 3 ? * 2 UTC", "CRON_TZ=UTC 0 0 3 ? * MON,6#3", "0 0 3 ? * */2 UTC"})
    void numberedDaysThatMayComeFromQuartzAreRejected(String schedule) {
        assertRejected("Sunday in Quartz", () -> Schedule.of(schedule));
    }

    @ParameterizedTest
    @ValueSource(strings = {"0 0 3 ? * FRI#3 UTC", "0 0 3 * * 2 UTC", "0 3 * * 1-5 UTC", "0 0 3 1 * ? UTC", "5m"})
    void unambiguousScheduleIsUnchanged(String schedule) {
        assertEquals(schedule, Schedule.of(schedule).toString());
    }

    @Test
    void zonesHaveTheirIanaNames() {
        assertEquals("@daily Etc/GMT-2", Schedule.spring("@daily", "GMT+02:00").toString());
        assertEquals("@daily America/Los_Angeles", Schedule.spring("@daily", "PST").toString());
        assertEquals(Dialect.SPRING.translate("@daily", ZoneId.systemDefault()), Schedule.spring("@daily").toString());
        assertRejected("has no name", () -> Schedule.spring("@daily", "GMT+05:30"));
        assertRejected("invalid zone", () -> Schedule.spring("@daily", "Europe/Berlim"));
    }

    @Test
    void invalidArgumentsAreRejected() {
        assertEquals("1m30s", Schedule.of(Duration.ofSeconds(90)).toString());
        assertRejected("from 1s to 1h", () -> Schedule.of(Duration.ofDays(1)));
        assertRejected("whole number", () -> Schedule.of(Duration.ofMillis(1500)));
        assertRejected("empty", () -> Schedule.of(" "));
        assertRejected("JobExecutionContext", () -> Schedule.quartz("0 0 3 * * ?"));
    }
}
