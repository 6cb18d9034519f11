package telemetry

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// This file applies the parsing rules of the OpenTelemetry environment variable specification. The
// SDK reads the variables itself, but it compares most keywords case-sensitively, accepts no lists
// of exporters, ignores some invalid values silently and panics on a negative queue size.

// Environment variables that select the exporters.
const (
	tracesExporter  = "OTEL_TRACES_EXPORTER"
	metricsExporter = "OTEL_METRICS_EXPORTER"
	logsExporter    = "OTEL_LOGS_EXPORTER"
)

const (
	sdkDisabledVariable = "OTEL_SDK_DISABLED"
	samplerVariable     = "OTEL_TRACES_SAMPLER"
	samplerArgVariable  = "OTEL_TRACES_SAMPLER_ARG"
	otlpPrefix          = "OTEL_EXPORTER_OTLP_"
)

// A parser converts a non-empty value to the form that the SDK requires, where "" stands for unset.
// If the value is not entirely valid, hint describes the valid ones.
type parser func(text string) (value, hint string)

// A variable is an environment variable that the SDK reads.
type variable struct {
	name  string
	parse parser
}

// variables returns the variables that need parsing, starting with those that select the exporters.
func variables() []variable {
	all := []variable{
		{tracesExporter, listOf("otlp", "console")},
		{metricsExporter, listOf("otlp", "console", "prometheus")},
		{logsExporter, listOf("otlp", "console")},
		{"OTEL_METRICS_PRODUCERS", listOf("prometheus")},
		{samplerVariable, oneOf("always_on", "always_off", "traceidratio",
			"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio")},
		{samplerArgVariable, parseRatio},
		{"OTEL_METRICS_EXEMPLAR_FILTER", oneOf("always_on", "always_off", "trace_based")},
		{"OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", oneOf("cumulative", "delta", "lowmemory")},
		{
			"OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION",
			oneOf("explicit_bucket_histogram", "base2_exponential_bucket_histogram"),
		},
		{"OTEL_EXPORTER_PROMETHEUS_HOST", parseHost},
		{"OTEL_EXPORTER_PROMETHEUS_PORT", between(0, math.MaxUint16)},
		{"OTEL_METRIC_EXPORT_INTERVAL", between(1, math.MaxInt32)},
		{"OTEL_METRIC_EXPORT_TIMEOUT", parseTimeout},
	}
	for _, signal := range []string{"", "TRACES_", "METRICS_", "LOGS_"} {
		prefix := otlpPrefix + signal
		all = append(all,
			variable{prefix + "ENDPOINT", func(text string) (string, string) { return text, "" }},
			variable{prefix + "PROTOCOL", oneOf("grpc", "http/protobuf", "http/json")},
			variable{prefix + "COMPRESSION", oneOf("gzip", "none")},
			variable{prefix + "INSECURE", parseBoolean},
			variable{prefix + "TIMEOUT", parseTimeout})
	}
	for _, prefix := range []string{"OTEL_BSP_", "OTEL_BLRP_"} {
		all = append(all, variable{prefix + "EXPORT_TIMEOUT", parseTimeout})
		for _, name := range []string{"SCHEDULE_DELAY", "MAX_QUEUE_SIZE", "MAX_EXPORT_BATCH_SIZE"} {
			all = append(all, variable{prefix + name, between(1, math.MaxInt32)})
		}
	}
	for _, limit := range []string{
		"ATTRIBUTE_COUNT", "ATTRIBUTE_VALUE_LENGTH", "SPAN_ATTRIBUTE_COUNT", "SPAN_ATTRIBUTE_VALUE_LENGTH",
		"SPAN_EVENT_COUNT", "SPAN_LINK_COUNT", "EVENT_ATTRIBUTE_COUNT", "LINK_ATTRIBUTE_COUNT",
		"LOGRECORD_ATTRIBUTE_COUNT", "LOGRECORD_ATTRIBUTE_VALUE_LENGTH",
	} {
		all = append(all, variable{"OTEL_" + limit + "_LIMIT", between(0, math.MaxInt32)})
	}
	return all
}

// exporterVariable returns the variable that selects the exporters for which v matters most.
func (v variable) exporterVariable() string {
	switch {
	case strings.Contains(v.name, "_LOG"), strings.Contains(v.name, "_BLRP_"):
		return logsExporter
	case strings.Contains(v.name, "_METRIC"):
		return metricsExporter
	default:
		return tracesExporter
	}
}

// normalizeEnv rewrites the variables in the form that the SDK requires, and reports invalid values
// in t.Err. The caller must call restore, because child processes need the original values.
func (t *Telemetry) normalizeEnv(o Options) (restore func()) {
	var restoreFuncs []func()
	for _, v := range variables() {
		text, selector := strings.TrimSpace(os.Getenv(v.name)), v.exporterVariable()
		if o.Command && selector == logsExporter {
			continue
		}
		var value, hint string
		if text != "" {
			value, hint = v.parse(text)
		}
		restoreFuncs = append(restoreFuncs, overrideEnv(v.name, value))
		if hint != "" {
			isUnused := v.name != selector && len(exporters(selector)) == 0
			t.addError(fmt.Errorf("invalid %s %q (%s)", v.name, text, hint), isUnused)
		}
	}
	return func() {
		for _, restore := range restoreFuncs {
			restore()
		}
	}
}

// overrideEnv sets a variable until restore is called.
func overrideEnv(name, value string) (restore func()) {
	original, wasSet := os.LookupEnv(name)
	if value == original {
		return func() {}
	}
	// Neither call can fail, because the names are constants and the values contain no NUL byte.
	_ = os.Setenv(name, value)
	if !wasSet {
		return func() { _ = os.Unsetenv(name) }
	}
	return func() { _ = os.Setenv(name, original) }
}

// exporters returns the names in a normalized list of exporters.
func exporters(variable string) []string {
	if list := os.Getenv(variable); list != "" && list != "none" {
		return strings.Split(list, ",")
	}
	return nil
}

// otlpSetting returns the variable that determines an OTLP setting such as ENDPOINT for a signal
// such as TRACES, and its value. The signal's own variable takes precedence over the general one.
func otlpSetting(signal, setting string) (variable, value string) {
	variable = otlpPrefix + signal + "_" + setting
	if os.Getenv(variable) == "" {
		variable = otlpPrefix + setting
	}
	return variable, os.Getenv(variable)
}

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

// parseTimeout parses a number of milliseconds, where 0 means no limit.
func parseTimeout(text string) (value, hint string) {
	value, hint = between(0, math.MaxInt32)(text)
	switch {
	case hint != "":
		return "", "use a number of milliseconds"
	case value == "0":
		return strconv.Itoa(math.MaxInt32), ""
	default:
		return value, ""
	}
}

// parseHost puts an IPv6 address in brackets, because the SDK appends the port as it is.
func parseHost(text string) (value, hint string) {
	if netaddr.IsIPv6(text) {
		return "[" + text + "]", ""
	}
	return text, ""
}

func parseRatio(text string) (value, hint string) {
	if ratio, err := strconv.ParseFloat(text, 64); err == nil && ratio >= 0 && ratio <= 1 {
		return text, ""
	}
	return "", "use a number from 0 to 1"
}

// parseBoolean treats every value other than true as false.
func parseBoolean(text string) (value, hint string) {
	value = strings.ToLower(text)
	if value == "true" || value == "false" {
		return value, ""
	}
	return "false", "use true or false"
}

// isSDKDisabled parses OTEL_SDK_DISABLED, and reports an invalid value in t.Err. The specification
// treats 1 and t as false, but they disable the SDK in 0.2.0, and spans contain lock names.
func (t *Telemetry) isSDKDisabled() bool {
	text := strings.TrimSpace(os.Getenv(sdkDisabledVariable))
	value, hint := parseBoolean(text)
	if text == "" || hint == "" {
		return value == "true"
	}
	isDisabled, err := strconv.ParseBool(text)
	t.addError(fmt.Errorf("invalid %s %q (%s); assuming %t", sdkDisabledVariable, text, hint, isDisabled), err == nil)
	return isDisabled
}
