package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// parseValue parses value and stores it in field, which points to a field of Values.
func parseValue(field any, value string) error {
	var err error
	switch p := field.(type) {
	case *string:
		*p = value
	case *bool:
		*p, err = textvalue.ParseBool(value)
	case *int:
		*p, err = parseCount[int](value)
	case *uint64:
		*p, err = parseCount[uint64](value)
	case *time.Duration:
		*p, err = textvalue.ParseDuration(value)
	case *Interval:
		return p.parse(value)
	case *Size:
		*(*uint64)(p), err = textvalue.ParseSize(value)
	case *Retention:
		return p.parse(value)
	case *[]string:
		*p = nil
		for item := range strings.SplitSeq(value, ",") {
			item = strings.TrimSpace(item)
			if item != "" {
				*p = append(*p, item)
			}
		}
	default:
		panic(fmt.Sprintf("config: unsupported field type %T", field))
	}
	return err
}

func parseCount[T int | uint64](value string) (T, error) {
	n, err := textvalue.ParseCount(value)
	if err == nil && (int64(T(n)) != n || (n < 0 && T(n) > 0)) {
		return 0, &textvalue.Error{Kind: "number", Text: value, Hint: "out of range"}
	}
	return T(n), err
}

// An Interval is a duration that requires a unit. Other consensus systems configure these intervals
// in milliseconds, so a plain number is ambiguous.
type Interval time.Duration

func (i *Interval) parse(value string) error {
	d, err := textvalue.ParseDuration(value)
	if d != 0 && textvalue.IsNumber(value) {
		return fmt.Errorf("missing unit in duration %q (use e.g. %ss or %sms)", value, value, value)
	}
	*i = Interval(d)
	return err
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
		return textvalue.FormatDuration(*p)
	case *Interval:
		return textvalue.FormatDuration(time.Duration(*p))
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
