package textvalue

import (
	"math/big"
	"regexp"
	"strings"
	"time"
	"unicode"
)

// ParseDuration is like [time.ParseDuration], but also accepts days and weeks ("1d12h", "2w"),
// spaces and unit words ("1 hour 30 min"), ISO 8601 ("PT30S"), and a number of seconds without a
// unit. It can therefore parse the result of [ApproxDuration]. The error is an [*Error].
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	terms, isNegative := cutSign(text)
	switch {
	case IsNumber(terms):
		terms += "s"
	case isoDuration.MatchString(terms):
		terms = strings.ReplaceAll(strings.ToLower(terms[1:]), "t", "")
	}
	total, hint := sumDurationTerms(terms)
	if total == nil {
		return 0, &Error{Kind: "duration", Text: text, Hint: hint}
	}
	nanoseconds := truncate(total)
	if !nanoseconds.IsInt64() {
		return 0, &Error{Kind: "duration", Text: text, Hint: "the maximum is 106751d"}
	}
	if isNegative {
		nanoseconds.Neg(nanoseconds)
	}
	return time.Duration(nanoseconds.Int64()), nil
}

// isoDuration matches the ISO 8601 durations that have a fixed length.
var isoDuration = regexp.MustCompile(`(?i)^P([\d.]+[WD])*(T([\d.]+[HMS])+)?$`)

// sumDurationTerms adds up pairs of a number and a unit, in nanoseconds. If text is invalid, it
// returns nil and a description of the correct form.
func sumDurationTerms(text string) (total *big.Rat, hint string) {
	const examples = "use e.g. 500ms, 10s, 24h or 7d"
	total = new(big.Rat)
	for isFirst := true; isFirst || text != ""; isFirst = false {
		if !isFirst {
			text = strings.TrimPrefix(strings.TrimPrefix(text, ", "), "and ")
		}
		n, rest := cutNumber(text)
		if n == nil {
			return nil, examples
		}
		text = strings.TrimLeftFunc(rest, unicode.IsLetter)
		word := rest[:len(rest)-len(text)]
		unit := durationUnit(word)
		switch {
		case word == "M" && isFirst:
			return nil, "M could mean minutes or months; use m for minutes or d for days"
		case strings.HasPrefix(strings.ToLower(word), "mo"), strings.HasPrefix(strings.ToLower(word), "y"):
			return nil, "months and years vary in length; use days, e.g. 30d"
		case unit == 0:
			return nil, examples
		}
		total.Add(total, scale(n, int64(unit)))
		text = strings.TrimSpace(text)
	}
	return total, ""
}

// durationUnit returns the length of a unit, or 0 if the unit is unknown.
func durationUnit(word string) time.Duration {
	switch strings.ToLower(word) {
	case "ns", "nanosecond", "nanoseconds":
		return time.Nanosecond
	case "us", "µs", "μs", "microsecond", "microseconds":
		return time.Microsecond
	case "ms", "msec", "msecs", "millis", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "wk", "wks", "week", "weeks":
		return 7 * 24 * time.Hour
	default:
		return 0
	}
}
