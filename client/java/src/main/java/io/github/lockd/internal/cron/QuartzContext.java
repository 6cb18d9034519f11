package io.github.lockd.internal.cron;

import io.github.lockd.internal.util.InvalidArgumentException;
import java.time.Duration;
import java.time.Instant;
import java.util.Date;
import java.util.Objects;
import java.util.TimeZone;

/**
 * Reads a {@code JobExecutionContext} through the public interfaces of Quartz. It uses reflection,
 * so that the client does not depend on Quartz.
 */
public final class QuartzContext {
    private final Object context;
    private final Object trigger;

    public QuartzContext(Object context) {
        this.context = Objects.requireNonNull(context, "context");
        if (!isInstance(context, "JobExecutionContext")) {
            throw new InvalidArgumentException(
                    "invalid context: " + context.getClass().getName() + " is not an org.quartz.JobExecutionContext");
        }
        trigger = get(context, "JobExecutionContext", "getTrigger");
        if (get(trigger, "Trigger", "getCalendarName") != null) {
            throw invalidTrigger("it has a calendar, whose excluded times would count as missed");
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
            throw invalidTrigger("it is neither a CronTrigger nor a SimpleTrigger");
        }
        if ((int) get(trigger, "SimpleTrigger", "getRepeatCount") == 0) {
            throw invalidTrigger("it fires only once, so it has no schedule");
        }
        return Duration.ofMillis((long) get(trigger, "SimpleTrigger", "getRepeatInterval"));
    }

    public Instant scheduledTime() {
        return ((Date) get(context, "JobExecutionContext", "getScheduledFireTime")).toInstant();
    }

    private InvalidArgumentException invalidTrigger(String problem) {
        return new InvalidArgumentException("invalid trigger " + get(trigger, "Trigger", "getKey") + ": " + problem);
    }

    private static boolean isInstance(Object target, String type) {
        try {
            return quartzType(target, type).isInstance(target);
        } catch (ClassNotFoundException e) {
            return false;
        }
    }

    private static Object get(Object target, String type, String getter) {
        try {
            return quartzType(target, type).getMethod(getter).invoke(target);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("cannot call org.quartz." + type + "." + getter, e);
        }
    }

    /** Uses the class loader of an object of Quartz, which can differ from that of the client. */
    private static Class<?> quartzType(Object target, String type) throws ClassNotFoundException {
        return Class.forName("org.quartz." + type, false, target.getClass().getClassLoader());
    }
}
