package io.github.lockd.internal.cron;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Date;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.TimeZone;

/**
 * Reads a {@code JobExecutionContext} through the public interfaces of Quartz. It uses reflection,
 * so that the client does not depend on Quartz.
 */
public final class QuartzContext {
    private final Object context;
    private final Object fired;
    private final Object trigger; // supplies the schedule

    public QuartzContext(Object context) {
        this.context = Objects.requireNonNull(context, "context");
        if (!isInstance(context, "JobExecutionContext")) {
            throw new InvalidArgumentException(
                    "invalid context: " + context.getClass().getName() + " is not an org.quartz.JobExecutionContext");
        }
        fired = get(context, "JobExecutionContext", "getTrigger");
        trigger = firesOnce(fired) ? repeatingTrigger() : fired;
        if (get(trigger, "Trigger", "getCalendarName") != null) {
            throw invalid(trigger, "it has a calendar, whose excluded times would count as missed");
        }
    }

    public boolean hasCronTrigger() {
        return isInstance(trigger, "CronTrigger");
    }

    /** Returns the expression and zone of a cron trigger in the node's notation. */
    public String expression() {
        String expression = (String) get(trigger, "CronTrigger", "getCronExpression");
        TimeZone zone = (TimeZone) get(trigger, "CronTrigger", "getTimeZone");
        return Dialect.QUARTZ.translate(expression, zone.toZoneId());
    }

    /** Returns the interval of any other trigger. */
    public Duration interval() {
        if (!isInstance(trigger, "SimpleTrigger")) {
            throw invalid(trigger, "it is neither a CronTrigger nor a SimpleTrigger");
        }
        return Duration.ofMillis((long) get(trigger, "SimpleTrigger", "getRepeatInterval"));
    }

    /** Returns the scheduled fire time, unless the schedule is that of another trigger. */
    public Optional<Instant> scheduledTime() {
        Date time = (Date) get(context, "JobExecutionContext", "getScheduledFireTime");
        return firesOnce(fired) ? Optional.empty() : Optional.of(time.toInstant());
    }

    private Object repeatingTrigger() {
        Object scheduler = get(context, "JobExecutionContext", "getScheduler");
        List<?> all = (List<?>) get(scheduler, "Scheduler", "getTriggersOfJob", get(fired, "Trigger", "getJobKey"));
        List<?> repeating = all.stream().filter(other -> !firesOnce(other)).toList();
        if (repeating.size() != 1) {
            throw invalid(fired, "it fires only once, and its job has " + repeating.size()
                    + " repeating triggers instead of one; use Schedule.of with the job's schedule");
        }
        return repeating.get(0);
    }

    private static boolean firesOnce(Object trigger) {
        return isInstance(trigger, "SimpleTrigger") && (int) get(trigger, "SimpleTrigger", "getRepeatCount") == 0;
    }

    private static InvalidArgumentException invalid(Object trigger, String problem) {
        return new InvalidArgumentException("invalid trigger " + get(trigger, "Trigger", "getKey") + ": " + problem);
    }

    private static boolean isInstance(Object target, String type) {
        try {
            return quartzType(target, type).isInstance(target);
        } catch (ClassNotFoundException e) {
            return false;
        }
    }

    private static Object get(Object target, String type, String getter, Object... arguments) {
        Class<?>[] types = Arrays.stream(arguments).map(Object::getClass).toArray(Class<?>[]::new);
        try {
            return quartzType(target, type).getMethod(getter, types).invoke(target, arguments);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("cannot call org.quartz." + type + "." + getter, e);
        }
    }

    /** Uses the class loader of an object of Quartz, which can differ from that of the client. */
    private static Class<?> quartzType(Object target, String type) throws ClassNotFoundException {
        return Class.forName("org.quartz." + type, false, target.getClass().getClassLoader());
    }
}
