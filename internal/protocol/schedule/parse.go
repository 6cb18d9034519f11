package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for hosts and images without a zone database

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/netresearch/go-cron"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// maxInterval limits a schedule that is a plain duration. The boundaries of a longer one would be
// unrelated to the time at which the job starts, so a late rerun could use up the coming period.
const maxInterval = time.Hour

// ErrNoZone is wrapped by the error of [Parse] for an expression that lacks a time zone.
var ErrNoZone = errors.New("the time zone is missing")

// parser follows the rules of Vixie cron, and also accepts seconds and the extensions of Quartz. The
// longest gap between two leap days is eight years.
var parser = cron.MustNewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow |
	cron.Descriptor | cron.Extended | cron.DowOrDom | cron.StepWildcard | cron.LenientSteps | cron.StrictDays).
	WithMaxSearchYears(9)

// Spellings that the parser lacks.
var (
	longName    = regexp.MustCompile(`(?i)\b(mon|tue|wed|thu|fri|sat|sun)[a-z]{0,3}day\b`)
	lastWeekday = regexp.MustCompile(`(?i)\b([0-7]|mon|tue|wed|thu|fri|sat|sun)L$`)
)

// recent caches parsed schedules, because loading a time zone reads a file.
var recent, _ = lru.New[string, *Schedule](4096) // the size is valid

// Parse parses a duration of up to one hour, or a cron expression. The time zone follows the
// expression, or precedes it as "CRON_TZ=ZONE". It is optional if the job runs at least hourly
// and at equal intervals.
func Parse(text string) (*Schedule, error) {
	if len(text) > locktypes.MaxScheduleLen {
		return nil, fmt.Errorf("invalid schedule: it is longer than %d bytes", locktypes.MaxScheduleLen)
	}
	if s, ok := recent.Get(text); ok {
		return s, nil
	}
	s, err := parse(strings.Fields(text))
	if err != nil {
		return nil, fmt.Errorf("invalid schedule %q: %w", text, err)
	}
	recent.Add(text, s)
	return s, nil
}

func parse(fields []string) (*Schedule, error) {
	fields, zone, err := cutZone(fields)
	if err != nil {
		return nil, err
	}
	if len(fields) == 2 && fields[0] == "@every" {
		fields = fields[1:]
	}
	expression := strings.Join(fields, " ")
	if strings.HasPrefix(expression, "@") {
		expression = strings.ToLower(expression)
	} else if len(fields) == 1 {
		return parseInterval(expression)
	} else if len(fields) < 5 || len(fields) > 6 {
		return nil, fmt.Errorf(`it has %d fields instead of 5, as in "0 3 * * * Europe/Berlin"`, len(fields))
	}
	parsed, err := parser.Parse(lastWeekday.ReplaceAllString(longName.ReplaceAllString(expression, "$1"), "$1#L"))
	if e, ok := errors.AsType[*strconv.NumError](err); ok {
		return nil, fmt.Errorf("%q is neither a number nor a name such as mon or jan", e.Num)
	}
	if err != nil {
		return nil, err
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, errors.New("it has no scheduled times")
	}
	s := &Schedule{spec: spec, zone: zone}
	spec.Location = time.UTC
	switch {
	case zone == nil && !s.isEvenlySpaced():
		return nil, fmt.Errorf(`%w; add that of the scheduler, as in "%s Europe/Berlin" or "%[2]s UTC"`,
			ErrNoZone, expression)
	case zone != nil && s.hasEveryHour():
		spec.Location = zone
	}
	return s, nil
}

// cutZone removes the time zone from the fields of a schedule. The zone is nil if there is none.
func cutZone(fields []string) (rest []string, zone *time.Location, err error) {
	if len(fields) < 2 {
		return fields, nil, nil
	}
	key, name, hasPrefix := strings.Cut(fields[0], "=")
	switch last := len(fields) - 1; {
	case hasPrefix && (key == "CRON_TZ" || key == "TZ"):
		rest, name = fields[1:], strings.Trim(name, `"'`)
	case isZoneName(fields[last]):
		rest, name = fields[:last], fields[last]
	default:
		return fields, nil, nil
	}
	if strings.EqualFold(name, "UTC") {
		return rest, time.UTC, nil
	}
	// The local zone would be that of whichever node receives the request.
	zone, err = time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" || name == "localtime" {
		return nil, nil, fmt.Errorf("%q is not a time zone such as Europe/Berlin or UTC", name)
	}
	return rest, zone, nil
}

// isZoneName reports whether the last field of a schedule is a word other than a day of the week.
func isZoneName(field string) bool {
	field = strings.ToLower(field)
	for day := range time.Saturday + 1 {
		if strings.HasPrefix(field, strings.ToLower(day.String()[:3])) {
			return false
		}
	}
	return len(field) > 1 && 'a' <= field[0] && field[0] <= 'z'
}

func parseInterval(text string) (*Schedule, error) {
	interval, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return nil, errors.New(`expected a cron expression such as "0 3 * * * UTC", or a duration such as "5m"`)
	case interval > maxInterval:
		return nil, errors.New(`a duration can be at most 1h; ` +
			`give the times at which the job starts instead, as in "0 3 * * * Europe/Berlin"`)
	case interval > 0 && interval%time.Minute == 0 && time.Hour%interval != 0:
		return nil, fmt.Errorf(`it does not divide an hour, so its periods would differ from those of cron; `+
			`write "*/%d * * * *" and the time zone instead`, interval/time.Minute)
	case interval < time.Second || interval%time.Second != 0:
		return nil, errors.New("a duration must be a positive number of whole seconds")
	}
	return &Schedule{interval: interval}, nil
}
