package main

import (
	"fmt"
	"io"
	"strings"
	"time"
)

const progressEvery = 200 * time.Millisecond

// A Progress is a status line that is redrawn in place. It prints nothing unless standard error is
// a terminal.
type progress struct {
	w         io.Writer // nil if disabled
	label     string
	lastDrawn time.Time
}

func (c *cmdContext) progress(label string) *progress {
	p := &progress{label: label}
	if !c.quiet && isTerminal(c.err) {
		p.w = c.err
	}
	return p
}

// Update redraws the line, at a limited rate. A negative fraction omits the progress bar.
func (p *progress) show(fraction float64, text string) {
	if p.w == nil || time.Since(p.lastDrawn) < progressEvery/2 {
		return
	}
	p.lastDrawn = time.Now()
	const width = 24
	if fraction >= 0 {
		done := int(min(fraction, 1) * width)
		text = fmt.Sprintf("[%s%s] %3.0f %%  %s",
			strings.Repeat("#", done), strings.Repeat(" ", width-done), min(fraction, 1)*100, text)
	}
	line := plain(p.label + "  " + text)
	// A wrapped line cannot be redrawn.
	if runes, width := []rune(line), columns(p.w); len(runes) >= width {
		line = string(runes[:max(width-2, 0)]) + "…"
	}
	fmt.Fprint(p.w, "\r\x1b[K"+line)
}

// Clear erases the line.
func (p *progress) end() {
	if p.w != nil && !p.lastDrawn.IsZero() {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

// FormatBytes formats a size in binary units.
func megabytes(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	default:
		return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30))
	}
}
