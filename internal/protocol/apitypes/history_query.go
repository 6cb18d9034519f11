package apitypes

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// ParseAge parses a time before now, such as "12h", "7d", "1d12h", "2w" or "90m ago".
func ParseAge(text string) (age time.Duration, ok bool) {
	const day = 24 * time.Hour
	rest := strings.TrimSuffix(strings.ReplaceAll(strings.ToLower(text), " ", ""), "ago")
	rest = strings.NewReplacer("weeks", "w", "week", "w", "days", "d", "day", "d", "hours", "h", "hour", "h",
		"minutes", "m", "minute", "m", "min", "m", "seconds", "s", "second", "s").Replace(rest)
	if rest = strings.TrimPrefix(rest, "-"); rest == "" || strings.ContainsAny(rest, "+-") {
		return 0, false
	}
	var total float64 // cannot overflow
	for _, unit := range []struct {
		suffix string
		length time.Duration
	}{{"w", 7 * day}, {"d", day}} {
		if number, after, found := strings.Cut(rest, unit.suffix); found {
			n, err := strconv.ParseFloat(number, 64)
			if err != nil {
				return 0, false
			}
			total, rest = total+n*float64(unit.length), after
		}
	}
	if rest != "" {
		d, err := time.ParseDuration(rest)
		if err != nil {
			return 0, false
		}
		total += float64(d)
	}
	return time.Duration(total), total < math.MaxInt64
}

// ParseEndReasons parses a comma-separated list of end reasons.
func ParseEndReasons(list string) (reasons []client.EndReason, err error) {
	byName := map[string]client.EndReason{"handed over": client.EndHandedOver, "revoked": client.EndBroken}
	for r := client.EndReleased; r <= client.EndForgotten; r++ {
		byName[r.String()] = r
	}
	for name := range strings.SplitSeq(list, ",") {
		r, ok := byName[strings.NewReplacer("-", " ", "_", " ").Replace(strings.ToLower(strings.TrimSpace(name)))]
		if !ok {
			return nil, fmt.Errorf(
				"unknown end reason %q (use released, closed, expired, broken, handed-on or forgotten)", name)
		}
		reasons = append(reasons, r)
	}
	return reasons, nil
}
