package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// parseValue parses value and stores it in field, which points to a field of Values.
func parseValue(field any, value string) error {
	var err error
	switch p := field.(type) {
	case *string:
		*p = value
	case *bool:
		return parseBool(p, value)
	case *int:
		if *p, err = strconv.Atoi(value); err != nil {
			return fmt.Errorf("invalid number %q", value)
		}
	case *uint64:
		if *p, err = strconv.ParseUint(value, 10, 64); err != nil {
			return fmt.Errorf("invalid number %q", value)
		}
	case *time.Duration:
		return parseDuration(p, value)
	case *Size:
		return p.parse(value)
	case *Retention:
		return p.parse(value)
	case *[]string:
		*p = nil
		for item := range strings.SplitSeq(value, ",") {
			if item = strings.TrimSpace(item); item != "" {
				*p = append(*p, item)
			}
		}
	default:
		panic(fmt.Sprintf("config: unsupported field type %T", field))
	}
	return nil
}

// parseBool is like strconv.ParseBool, but also accepts the YAML 1.1 words yes, no, on and off.
func parseBool(dst *bool, value string) (err error) {
	switch strings.ToLower(value) {
	case "yes", "on":
		*dst = true
	case "no", "off":
		*dst = false
	default:
		if *dst, err = strconv.ParseBool(strings.ToLower(value)); err != nil {
			return fmt.Errorf("invalid boolean %q (use true or false)", value)
		}
	}
	return nil
}

func parseDuration(dst *time.Duration, value string) (err error) {
	if *dst, err = apitypes.ParseDuration(strings.ReplaceAll(value, " ", "")); err == nil {
		return nil
	}
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return fmt.Errorf("missing unit in duration %q (use e.g. %ss or %sms)", value, value, value)
	}
	return fmt.Errorf("invalid duration %q (use e.g. 500ms, 10s or 24h)", value)
}

// formatValue is the inverse of parseValue.
func formatValue(field any) string {
	switch p := field.(type) {
	case *string:
		return *p
	case *bool:
		return strconv.FormatBool(*p)
	case *int:
		return strconv.Itoa(*p)
	case *uint64:
		if *p == 0 {
			return ""
		}
		return strconv.FormatUint(*p, 10)
	case *time.Duration:
		return apitypes.FormatDuration(*p)
	case *Size:
		return p.String()
	case *Retention:
		return p.String()
	case *[]string:
		return strings.Join(*p, ",")
	default:
		panic(fmt.Sprintf("config: unsupported field type %T", field))
	}
}

// Size is a number of bytes.
type Size uint64

var sizeUnits = []struct {
	name  string
	bytes Size
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

func (s *Size) parse(value string) error {
	number, unit := value, Size(1)
	for _, u := range sizeUnits {
		if rest, ok := strings.CutSuffix(value, u.name); ok {
			number, unit = strings.TrimSpace(rest), u.bytes
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || n > uint64(1<<62/unit) {
		return fmt.Errorf("invalid size %q (use binary units, e.g. 4MiB or 1GiB)", value)
	}
	*s = Size(n) * unit
	return nil
}

// String formats s in the largest unit that divides it evenly.
func (s *Size) String() string {
	for _, u := range sizeUnits {
		if *s != 0 && *s%u.bytes == 0 {
			return fmt.Sprintf("%d%s", *s/u.bytes, u.name)
		}
	}
	return "0B"
}

// Approx formats s in the largest unit that does not exceed it, with four significant digits.
func (s Size) Approx() string {
	for _, u := range sizeUnits {
		if s >= u.bytes {
			return fmt.Sprintf("%.4g %s", float64(s)/float64(u.bytes), u.name)
		}
	}
	return s.String()
}
