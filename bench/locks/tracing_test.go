package main

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/prereq"
)

// The figures are differences of CPU times, so windows this short give them any sign.
func TestTracingTrialsReportTheMetricsOfTheirComparisons(t *testing.T) {
	for _, c := range tracingComparisons() {
		t.Run(c.trial, func(t *testing.T) {
			p, _, err := parse([]string{"-chart", "unused", "-only", c.trial, "-rounds", "1", "-dir", diskDir(t)})
			if err != nil {
				t.Fatal(err)
			}
			p.scale = scale{Window: time.Millisecond}
			all, err := p.run(t.Context(), io.Discard)
			if errors.Is(err, errNotInstalled) {
				prereq.Missing(t, err.Error())
			}
			if err != nil || len(all) != 1 || len(all[0].Errors) > 0 {
				t.Fatalf("got %v, %v; want one measurement without errors", all, err)
			}
			if m := all[0].Metrics; m[c.key] == 0 || m[c.referenceKey] == 0 {
				t.Errorf("got %v, want %s and %s", m, c.key, c.referenceKey)
			}
		})
	}
}
