package doctor

import (
	"fmt"
	"slices"
)

// Severities of a Finding.
const (
	OK      = "ok"
	Warning = "warning"
	Problem = "problem"
)

// A Finding is the result of one check.
type Finding struct {
	Check    string `json:"check"`
	Subject  string `json:"of"` // a node, an address or a path
	Severity string `json:"verdict"`
	Detail   string `json:"found"`
	Advice   string `json:"do,omitempty"`
}

// A Report collects findings. The zero value is an empty report.
type Report struct{ Findings []Finding }

// AddOK records a check that passed.
func (r *Report) AddOK(check, subject, format string, args ...any) {
	r.Findings = append(r.Findings, Finding{check, subject, OK, fmt.Sprintf(format, args...), ""})
}

// AddWarning records a condition that needs attention but does not fail the command.
func (r *Report) AddWarning(check, subject, advice, format string, args ...any) {
	r.Findings = append(r.Findings, Finding{check, subject, Warning, fmt.Sprintf(format, args...), advice})
}

// AddProblem records a check that failed.
func (r *Report) AddProblem(check, subject, advice, format string, args ...any) {
	r.Findings = append(r.Findings, Finding{check, subject, Problem, fmt.Sprintf(format, args...), advice})
}

// has reports whether the report contains a finding of the given check and severity.
func (r *Report) has(check, severity string) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Check == check && f.Severity == severity })
}

// Count returns the number of findings with the given severity.
func (r *Report) Count(severity string) (n int) {
	for _, item := range r.Findings {
		if item.Severity == severity {
			n++
		}
	}
	return n
}
