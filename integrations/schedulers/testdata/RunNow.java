// Fires jobs with 0, 1 and 2 repeating triggers by hand, and prints the result of Schedule.quartz.

import io.github.lockd.Schedule;
import java.util.Date;
import java.util.TimeZone;
import java.util.concurrent.CountDownLatch;
import org.quartz.CronScheduleBuilder;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobDetail;
import org.quartz.JobExecutionContext;
import org.quartz.Scheduler;
import org.quartz.SchedulerException;
import org.quartz.TriggerBuilder;
import org.quartz.impl.StdSchedulerFactory;

public class RunNow implements Job {
    private static final int JOBS = 3;
    private static final CountDownLatch FINISHED = new CountDownLatch(JOBS);

    public static void main(String[] args) throws SchedulerException, InterruptedException {
        System.setProperty("org.quartz.scheduler.skipUpdateCheck", "true");
        Scheduler scheduler = StdSchedulerFactory.getDefaultScheduler();
        var daily = CronScheduleBuilder.cronSchedule("0 0 3 * * ?").inTimeZone(TimeZone.getTimeZone("Asia/Tokyo"));
        Date tomorrow = new Date(System.currentTimeMillis() + 86_400_000);
        for (int triggers = 0; triggers < JOBS; triggers++) {
            JobDetail job = JobBuilder.newJob(RunNow.class).withIdentity("triggers=" + triggers).storeDurably().build();
            scheduler.addJob(job, false);
            for (int i = 0; i < triggers; i++) {
                scheduler.scheduleJob(
                        TriggerBuilder.newTrigger().forJob(job).startAt(tomorrow).withSchedule(daily).build());
            }
            scheduler.triggerJob(job.getKey());
        }
        scheduler.start();
        FINISHED.await();
        scheduler.shutdown();
    }

    @Override
    public void execute(JobExecutionContext context) {
        String name = context.getJobDetail().getKey().getName();
        try {
            Schedule schedule = Schedule.quartz(context);
            System.out.println(name + ": " + schedule + " at " + schedule.scheduledTime());
        } catch (IllegalArgumentException e) {
            System.out.println(e.getMessage().replaceFirst("invalid trigger [^:]*", name));
        } finally {
            FINISHED.countDown();
        }
    }
}
