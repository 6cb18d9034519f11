package output

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// A Printer writes results to standard output and messages to standard error.
type Printer struct {
	Stdout, Stderr io.Writer

	JSON    bool // print results as JSON instead of tables
	Quiet   bool // suppress informational messages and progress
	Verbose bool // print additional details
}

// Infof prints a message to standard error unless Quiet is set.
func (p *Printer) Infof(format string, args ...any) {
	if !p.Quiet {
		p.Alertf(format, args...)
	}
}

// Alertf prints a message to standard error, even if Quiet is set.
func (p *Printer) Alertf(format string, args ...any) {
	fmt.Fprintln(p.Stderr, "lockd: "+Sanitize(fmt.Sprintf(format, args...)))
}

// Verbosef prints a message to standard error if Verbose is set.
func (p *Printer) Verbosef(format string, args ...any) {
	if p.Verbose {
		p.Alertf(format, args...)
	}
}

// Warn prints warnings about the safety of a result. Unlike Infof, it ignores Quiet.
func (p *Printer) Warn(warnings ...string) {
	for _, w := range warnings {
		fmt.Fprintln(p.Stderr, "lockd: warning: "+Sanitize(w))
	}
}

// PrintJSON writes v to standard output as indented JSON.
func (p *Printer) PrintJSON(v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(p.Stdout, "%s\n", apitypes.EscapeControls(b))
	return err
}

// TextWidth returns the width at which to wrap text on standard output.
func (p *Printer) TextWidth() int {
	if width := Width(p.Stdout); width > 0 {
		return width
	}
	return DefaultWidth
}
