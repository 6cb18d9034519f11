package config

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

// Retention is how long data is kept: a duration that may be given in days or weeks, or "off".
type Retention time.Duration

// minutesOrMonths matches the retentions from 1m to 120m, all of which are also valid as months.
var minutesOrMonths = regexp.MustCompile(`(?i)^\s*([1-9]\d?(\.\d+)?|1[01]\d|120) ?m\s*$`)

const day = 24 * time.Hour

func (r *Retention) parse(value string) error {
	d, ok := apitypes.ParseAge(value)
	switch word := strings.ToLower(strings.TrimSpace(value)); {
	case isOff(value) || (ok && d == 0):
		d = lockd.HistoryOff
	case textvalue.IsNumber(value) && !strings.Contains(word, "-"):
		return fmt.Errorf("missing unit in duration %q (use e.g. %sd or %sh)", value, word, word)
	case !ok || strings.Contains(word, "-") || strings.HasSuffix(word, "ago"):
		return fmt.Errorf("invalid duration %q (use e.g. 12h, 7d or off; give months and years in days)", value)
	}
	*r = Retention(d)
	return nil
}

// String formats r in days if it is a whole number of days.
func (r *Retention) String() string {
	switch d := time.Duration(*r); {
	case d == lockd.HistoryOff:
		return "off"
	case d > 0 && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case minutesOrMonths.MatchString(textvalue.FormatDuration(d)):
		return textvalue.FormatDuration(d) + "in"
	default:
		return textvalue.FormatDuration(d)
	}
}

// isOff reports whether value is "off" or another spelling of false.
func isOff(value string) bool {
	isOn, err := textvalue.ParseBool(value)
	return err == nil && !isOn
}
