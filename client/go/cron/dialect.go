package cron

import (
	"regexp"
	"slices"
	"strings"
)

var (
	weekdayField = regexp.MustCompile(`(?i)^([\d*?]|sun|mon|tue|wed|thu|fri|sat)`)
	openWeekdays = regexp.MustCompile(`(^|,)(\w+)/`)
	steppedStar  = regexp.MustCompile(`[*?]/0*([2-9]|[1-9]\d)`)
)

// translateDays rewrites the steps that gocron and the node read differently as explicit ranges:
//
//   - In gocron, days of the week such as "1/2" end on Saturday. The node continues to Sunday.
//   - In gocron, "*/2" restricts a day field, so a day must match either field. The node requires both.
//
// Any other schedule is unchanged, even an invalid one.
func translateDays(schedule string) string {
	original := strings.Fields(schedule)
	if len(original) < 5 {
		return schedule
	}
	fields := slices.Clone(original)
	last := len(fields) - 1
	if !weekdayField.MatchString(fields[last]) {
		last-- // it is the time zone
	}
	day, weekday := fields[last-2], openWeekdays.ReplaceAllString(fields[last], "${1}${2}-6/")
	if !isEveryDay(day) && !isEveryDay(weekday) {
		day = steppedStar.ReplaceAllString(day, "1-31/$1")
		weekday = steppedStar.ReplaceAllString(weekday, "0-6/$1")
	}
	fields[last-2], fields[last] = day, weekday
	if slices.Equal(fields, original) {
		return schedule
	}
	return strings.Join(fields, " ")
}

func isEveryDay(field string) bool { return field == "*" || field == "?" }
