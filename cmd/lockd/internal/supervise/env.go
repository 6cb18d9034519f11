package supervise

import (
	"slices"
	"strings"
)

// TraceParentVariable passes the W3C trace context to child processes.
const TraceParentVariable = "TRACEPARENT"

// MergeEnv returns the inherited variables followed by the overrides. An override replaces an
// inherited variable with the same name. An inherited TRACEPARENT is always dropped.
func MergeEnv(inherited, overrides []string) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		hasSameName := func(o string) bool { return strings.HasPrefix(o, name+"=") }
		return name == TraceParentVariable || slices.ContainsFunc(overrides, hasSameName)
	})
	return append(env, overrides...)
}
