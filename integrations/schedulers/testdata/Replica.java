// A replica that uses Quartz. doc.go specifies its behavior.

import io.github.lockd.Hold;
import io.github.lockd.HoldTask;
import io.github.lockd.LockdClient;
import io.github.lockd.MissedException;
import io.github.lockd.RunOnce;
import io.github.lockd.Schedule;
import io.github.lockd.UnavailableException;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.UUID;
import org.quartz.CronScheduleBuilder;
import org.quartz.DisallowConcurrentExecution;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobExecutionContext;
import org.quartz.JobExecutionException;
import org.quartz.Scheduler;
import org.quartz.SchedulerException;
import org.quartz.SimpleScheduleBuilder;
import org.quartz.TriggerBuilder;
import org.quartz.impl.StdSchedulerFactory;
import org.quartz.listeners.JobListenerSupport;

public class Replica {
    private static final long PERIOD_MILLIS = 2000;
    private static final LockdClient PATIENT = LockdClient.builder().ttl(Duration.ofMinutes(5)).build();

    public static void main(String[] args) throws SchedulerException {
        System.setProperty("org.quartz.scheduler.skipUpdateCheck", "true");
        Scheduler scheduler = StdSchedulerFactory.getDefaultScheduler();
        scheduler.getListenerManager().addJobListener(new Reporter());
        schedule(scheduler, "hourly", Duration.ofHours(1), PATIENT,
                hold -> report("hourly start " + UUID.randomUUID() + " " + hold.token()));
        LockdClient client = LockdClient.builder().ttl(Duration.ofSeconds(2)).build();
        schedule(scheduler, "work", Duration.ofSeconds(1), client, Replica::work);
        scheduler.scheduleJob(JobBuilder.newJob(PeriodicJob.class).withIdentity("periodic").build(),
                TriggerBuilder.newTrigger().withSchedule(CronScheduleBuilder.cronSchedule("*/2 * * * * ?")).build());
        scheduler.start();
    }

    private static void schedule(Scheduler scheduler, String name, Duration minHold, LockdClient client,
            HoldTask<RuntimeException> task) throws SchedulerException {
        RunOnce once = client.runOnce("jobs/" + name, minHold);
        scheduler.getContext().put(name, new Task(once, task));
        var interval = SimpleScheduleBuilder.simpleSchedule().withIntervalInMilliseconds(500).repeatForever();
        scheduler.scheduleJob(JobBuilder.newJob(TaskJob.class).withIdentity(name).build(),
                TriggerBuilder.newTrigger().withSchedule(interval).build());
    }

    private static void work(Hold hold) throws InterruptedException {
        String run = UUID.randomUUID().toString();
        String suffix = " " + run + " " + hold.token();
        report("work start" + suffix);
        try {
            while (!Files.exists(Path.of(run))) {
                Thread.sleep(50); // only an interrupt reports the loss
            }
        } finally {
            report("work stop" + suffix);
            report((hold.isHeld() ? "work held" : "work lost") + suffix);
        }
    }

    private static void report(String event) {
        appendLine("events", event);
    }

    private static void appendLine(String file, String text) {
        String line = System.getenv("LOCKD_IDENTITY") + " " + text + "\n";
        try {
            Files.writeString(Path.of(file), line, StandardOpenOption.APPEND);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static String nameOf(JobExecutionContext context) {
        return context.getJobDetail().getKey().getName();
    }

    private record Task(RunOnce once, HoldTask<RuntimeException> body) {}

    /** Runs the task that has the job's name. Calls that wait for the cluster do not pile up. */
    @DisallowConcurrentExecution
    public static class TaskJob implements Job {
        @Override
        public void execute(JobExecutionContext context) throws JobExecutionException {
            try {
                Task task = (Task) context.getScheduler().getContext().get(nameOf(context));
                context.setResult(task.once().run(task.body()));
            } catch (SchedulerException e) {
                throw new JobExecutionException(e);
            }
        }
    }

    private static class FirstRunException extends Exception {
        private static final long serialVersionUID = 1;
    }

    @DisallowConcurrentExecution
    public static class PeriodicJob implements Job {
        @Override
        public void execute(JobExecutionContext context) {
            long start = context.getScheduledFireTime().getTime();
            String outcome;
            try {
                boolean ran = PATIENT.runOnce("jobs/periodic", Schedule.quartz(context)).run(hold -> {
                    if (new File("period-" + start / PERIOD_MILLIS).mkdir()) {
                        throw new FirstRunException();
                    }
                });
                outcome = ran ? "succeeded" : "skipped";
            } catch (FirstRunException e) {
                outcome = "failed";
            }
            appendLine("calls", outcome + " " + start + " " + System.currentTimeMillis());
        }
    }

    private static class Reporter extends JobListenerSupport {
        @Override
        public String getName() {
            return "reporter";
        }

        @Override
        public void jobWasExecuted(JobExecutionContext context, JobExecutionException failure) {
            if (Boolean.FALSE.equals(context.getResult())) {
                report(nameOf(context) + " skip");
            }
            for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
                if (cause instanceof MissedException) {
                    report(nameOf(context) + " skip");
                } else if (cause instanceof UnavailableException) {
                    report(nameOf(context) + " error");
                }
            }
        }
    }
}
