package telemetry

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// The SDK reads the OTEL_* variables itself. This file covers only the rules of the specification
// that it lacks: lists of exporters, case-insensitive protocols, and invalid values that it does
// not report or does not survive. No message contains a value, which could be a secret.

const (
	sdkDisabledVariable = "OTEL_SDK_DISABLED"
	resourceVariable    = "OTEL_RESOURCE_ATTRIBUTES"
	samplerVariable     = "OTEL_TRACES_SAMPLER"
	samplerArgVariable  = "OTEL_TRACES_SAMPLER_ARG"
	otlpPrefix          = "OTEL_EXPORTER_OTLP_"
)

// An environment reads variables and collects their problems.
type environment struct {
	getenv   func(name string) string
	problems []problem
}

// A problem describes a setting that does not take effect as it is written.
type problem struct {
	err     error
	isMinor bool // see Telemetry.ErrIsMinor
}

// Check returns warnings about the variables of a node, which getenv supplies. Unlike Setup, it
// creates no exporters, so it omits the problems that only the SDK detects.
func Check(getenv func(name string) string) []error {
	e := environment{getenv: getenv}
	if !e.isSDKDisabled() {
		if traces := e.traces(); len(traces.exporters) > 0 && traces.get(samplerVariable) == "" {
			traces.report(errors.New("the node traces every request; to trace 1%, set " +
				samplerVariable + "=parentbased_traceidratio and " + samplerArgVariable + "=0.01"))
		}
		e.metrics()
		e.logs()
	}
	var errs []error
	for _, p := range e.problems {
		errs = append(errs, p.err)
	}
	return errs
}

// add records a problem once, although several signals can read the same variable.
func (e *environment) add(err error, isMinor bool) {
	i := slices.IndexFunc(e.problems, func(p problem) bool { return p.err.Error() == err.Error() })
	if i < 0 {
		e.problems = append(e.problems, problem{err, isMinor})
		return
	}
	e.problems[i].isMinor = e.problems[i].isMinor && isMinor
}

// isSDKDisabled reports whether OTEL_SDK_DISABLED is true. Every other value counts as false.
func (e *environment) isSDKDisabled() bool {
	text := strings.TrimSpace(e.getenv(sdkDisabledVariable))
	value, hint := parseBoolean(text)
	if text != "" && hint != "" {
		_, err := strconv.ParseBool(text)
		e.add(fmt.Errorf("invalid %s (%s); assuming false", sdkDisabledVariable, hint), err == nil)
	}
	return value == "true"
}

// A signal holds the settings of traces, metrics or logs.
type signal struct {
	env        *environment
	name       string // TRACES, METRICS or LOGS
	exporters  []string
	isImplicit bool              // no variable names the exporters
	overrides  map[string]string // the values that the SDK must read, where "" stands for unset
}

// traces reads the settings of traces. An endpoint selects otlp unless exporters are named.
func (e *environment) traces() *signal {
	s := e.newSignal("TRACES", "otlp", "console")
	if _, endpoint := s.otlpSetting("ENDPOINT"); s.isImplicit && endpoint != "" {
		s.exporters = []string{"otlp"}
	}
	s.parseOTLP()
	s.parse(between(1, math.MaxInt32), "OTEL_BSP_SCHEDULE_DELAY", "OTEL_BSP_MAX_QUEUE_SIZE")
	s.parse(oneOf("always_on", "always_off", "traceidratio",
		"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"), samplerVariable)
	if len(s.exporters) > 0 && s.get(samplerArgVariable) != "" && s.get(samplerVariable) == "" {
		s.report(fmt.Errorf("%s has no effect; set %s=parentbased_traceidratio", samplerArgVariable, samplerVariable))
	}
	return s
}

func (e *environment) metrics() *signal {
	s := e.newSignal("METRICS", "otlp", "console", "prometheus")
	s.parseOTLP()
	s.parse(listOf("prometheus"), "OTEL_METRICS_PRODUCERS")
	s.parseVariable(oneOf("always_on", "always_off", "trace_based"), "OTEL_METRICS_EXEMPLAR_FILTER")
	s.parse(parseHost, "OTEL_EXPORTER_PROMETHEUS_HOST")
	s.parse(between(0, math.MaxUint16), "OTEL_EXPORTER_PROMETHEUS_PORT")
	return s
}

func (e *environment) logs() *signal {
	s := e.newSignal("LOGS", "otlp", "console")
	s.parseOTLP()
	s.parse(between(1, math.MaxInt32), "OTEL_BLRP_MAX_QUEUE_SIZE")
	return s
}

// newSignal reads the list of a signal's exporters.
func (e *environment) newSignal(name string, supported ...string) *signal {
	s := &signal{env: e, name: name, overrides: map[string]string{}}
	s.parseVariable(listOf(supported...), s.selector())
	list := s.get(s.selector())
	s.isImplicit = list == ""
	if list != "" && list != "none" {
		s.exporters = strings.Split(list, ",")
	}
	return s
}

// selector returns the variable that names the exporters.
func (s *signal) selector() string { return "OTEL_" + s.name + "_EXPORTER" }

func (s *signal) report(err error) { s.env.add(err, s.isImplicit) }

func (s *signal) get(variable string) string {
	if value, ok := s.overrides[variable]; ok {
		return value
	}
	return strings.TrimSpace(s.env.getenv(variable))
}

// otlpVariables returns the signal's own variable and the general one for an OTLP setting such as
// ENDPOINT, in order of precedence.
func (s *signal) otlpVariables(setting string) []string {
	return []string{otlpPrefix + s.name + "_" + setting, otlpPrefix + setting}
}

// otlpSetting returns the variable that determines an OTLP setting, and its value.
func (s *signal) otlpSetting(setting string) (variable, value string) {
	for _, variable = range s.otlpVariables(setting) {
		if s.get(variable) != "" {
			break
		}
	}
	return variable, s.get(variable)
}

// setOTLP overrides an OTLP setting. It hides the general variable, which the SDK would parse too.
func (s *signal) setOTLP(setting, value string) {
	s.overrides[otlpPrefix+setting] = ""
	s.overrides[otlpPrefix+s.name+"_"+setting] = value
}

func (s *signal) parseOTLP() {
	if !slices.Contains(s.exporters, "otlp") {
		return
	}
	s.parse(oneOf("grpc", "http/protobuf", "http/json"), s.otlpVariables("PROTOCOL")...)
	s.parse(parseBoolean, s.otlpVariables("INSECURE")...)
	if variable, protocol := s.otlpSetting("PROTOCOL"); protocol == "http/json" && s.name != "TRACES" {
		// The SDK encodes only traces as JSON. A collector accepts both encodings at the same URL.
		s.setOTLP("PROTOCOL", "http/protobuf")
		s.report(fmt.Errorf("%s is http/json, but %s are sent as http/protobuf", variable, strings.ToLower(s.name)))
	}
	s.parseEndpoint()
}

// parse parses variables if the signal is exported. Otherwise, they are for other programs.
func (s *signal) parse(parse parser, variables ...string) {
	if len(s.exporters) == 0 {
		return
	}
	for _, variable := range variables {
		s.parseVariable(parse, variable)
	}
}

func (s *signal) parseVariable(parse parser, variable string) {
	var value, hint string
	if text := s.get(variable); text != "" {
		value, hint = parse(text)
	}
	s.overrides[variable] = value
	if hint != "" {
		s.report(fmt.Errorf("invalid %s (%s)", variable, hint))
	}
}

// apply puts the overrides into the environment of the process. The caller must call restore,
// because child processes need the original values.
func (s *signal) apply() (restore func()) {
	var restoreFuncs []func()
	for variable, value := range s.overrides {
		restoreFuncs = append(restoreFuncs, overrideEnv(variable, value))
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
