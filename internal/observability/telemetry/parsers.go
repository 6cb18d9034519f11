package telemetry

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// A parser converts a non-empty value to the form that the SDK requires, where "" stands for unset.
// If the value is not entirely valid, hint describes the valid ones.
type parser func(text string) (value, hint string)

// oneOf returns the parser of a keyword.
func oneOf(keywords ...string) parser {
	return func(text string) (value, hint string) {
		value = strings.ToLower(text)
		if slices.Contains(keywords, value) {
			return value, ""
		}
		return "", "use one of " + strings.Join(keywords, ", ")
	}
}

// listOf returns the parser of "none" or a comma-separated list of keywords. The valid items of a
// list take effect even if others are invalid.
func listOf(keywords ...string) parser {
	return func(text string) (value, hint string) {
		const usage = "use none, or one or more of "
		var items []string
		for item := range strings.SplitSeq(strings.ToLower(text), ",") {
			item = strings.TrimSpace(item)
			switch {
			case item == "", slices.Contains(items, item):
			case item == "none", slices.Contains(keywords, item):
				items = append(items, item)
			default:
				hint = usage + strings.Join(keywords, ", ")
			}
		}
		if len(items) > 1 && slices.Contains(items, "none") {
			return "none", usage + strings.Join(keywords, ", ")
		}
		return strings.Join(items, ","), hint
	}
}

// between returns the parser of an integer from low to high.
func between(low, high int64) parser {
	return func(text string) (value, hint string) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < low || n > high {
			return "", fmt.Sprintf("use a whole number from %d to %d", low, high)
		}
		return strconv.FormatInt(n, 10), ""
	}
}

// parseHost puts an IPv6 address in brackets, because the SDK appends the port as it is.
func parseHost(text string) (value, hint string) {
	if netaddr.IsIPv6(text) {
		return "[" + text + "]", ""
	}
	return text, ""
}

// parseBoolean treats every value other than true as false.
func parseBoolean(text string) (value, hint string) {
	value = strings.ToLower(text)
	if value == "true" || value == "false" {
		return value, ""
	}
	return "false", "use true or false"
}
