package main

import (
	"strings"
	"testing"
)

// shellJob returns a job whose worker runs script and then waits for its input to end.
func shellJob(script string) job {
	return job{Command: []string{"sh", "-c", "read -r job; " + script + "; read -r end"}}
}

func TestRunJobEndsWithUnreadOutput(t *testing.T) {
	st, err := runJob(t.Context(), shellJob(`printf '{} {"HeldLocks": 3}%1000s' ''`))
	if err != nil || st.HeldLocks != 3 {
		t.Errorf("runJob = %+v, %v; want 3 held locks", st, err)
	}
}

func TestRunJobEndsWithInvalidOutput(t *testing.T) {
	_, err := runJob(t.Context(), shellJob("echo hello"))
	if err == nil || !strings.Contains(err.Error(), "invalid character") {
		t.Errorf("runJob = %v, want a syntax error", err)
	}
}
