package clockskew

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// Clock describes how the clocks of a process deviate from the system's.
type Clock struct {
	// Wall is the offset of the wall clock.
	Wall time.Duration
	// Jump advances the monotonic clock. Jumps accumulate and cannot be undone.
	Jump time.Duration
	// Drift is the rate error of both clocks, in parts per million. A negative value slows them
	// down.
	Drift int64
}

// Serve reads one JSON-encoded Clock per line from r, passes it to set, and acknowledges it with an
// empty line on w. set is usually [Set]. Serve returns when r reaches EOF.
func Serve(r io.Reader, w io.Writer, set func(Clock)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		var c Clock
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			return fmt.Errorf("decode clock: %w", err)
		}
		set(c)
		if _, err := io.WriteString(w, "\n"); err != nil {
			return err
		}
	}
	return lines.Err()
}
