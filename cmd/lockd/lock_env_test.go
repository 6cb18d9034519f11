package main

import (
	"fmt"
	"testing"
)

// TestEnvironmentIsReplaced: what lockd tells the command counts, not what lockd inherited under the same names.
func TestEnvironmentIsReplaced(t *testing.T) {
	got := mergeEnv(
		[]string{"PATH=/bin", "LOCKD_TOKEN=1", "LOCKD_TOKEN_FILE=x", "TRACEPARENT=old", "LOCKD_LOCK=outer", "EMPTY="},
		[]string{"LOCKD_LOCK=inner", "LOCKD_TOKEN=2"})
	want := []string{"PATH=/bin", "LOCKD_TOKEN_FILE=x", "EMPTY=", "LOCKD_LOCK=inner", "LOCKD_TOKEN=2"}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%q, want %q", got, want)
	}
}
