// Package schedule divides time into the periods of a job's schedule.
//
// A period lasts from one scheduled time to the next. A local time that daylight saving omits means
// the end of the gap, and one that it repeats means the first occurrence. A schedule that applies to
// every hour has periods in both occurrences, as in cron.
package schedule
