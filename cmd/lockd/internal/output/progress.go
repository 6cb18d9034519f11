package output

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// ProgressInterval is a suitable interval between calls to Progress.Update.
const ProgressInterval = 200 * time.Millisecond

// A Progress is a status line that is redrawn in place. It prints nothing unless standard error is
// a terminal.
type Progress struct {
	w         io.Writer // nil if disabled
	label     string
	lastDrawn time.Time
}

// NewProgress returns a status line that starts with label.
func (p *Printer) NewProgress(label string) *Progress {
	progress := &Progress{label: label}
	if !p.Quiet && IsTerminal(p.Stderr) {
		progress.w = p.Stderr
	}
	return progress
}

// Enabled reports whether the line is visible.
func (p *Progress) Enabled() bool { return p.w != nil }

// Update redraws the line, at a limited rate. A negative fraction omits the progress bar.
func (p *Progress) Update(fraction float64, text string) {
	if p.w == nil || time.Since(p.lastDrawn) < ProgressInterval/2 {
		return
	}
	p.lastDrawn = time.Now()
	const width = 24
	if fraction >= 0 {
		filledWidth := int(min(fraction, 1) * width)
		text = fmt.Sprintf("[%s%s] %3.0f %%  %s",
			strings.Repeat("#", filledWidth), strings.Repeat(" ", width-filledWidth), min(fraction, 1)*100, text)
	}
	line := Sanitize(p.label + "  " + text)
	// Truncate the text, because a line that wraps cannot be redrawn in place.
	if runes, width := []rune(line), Width(p.w); len(runes) >= width {
		line = string(runes[:max(width-2, 0)]) + "…"
	}
	fmt.Fprint(p.w, "\r\x1b[K"+line)
}

// Clear erases the line.
func (p *Progress) Clear() {
	if p.w != nil && !p.lastDrawn.IsZero() {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}
