package host

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The address space that the process has already reserved is not usable, although it takes no
// memory.
func TestAddressSpaceLimitExcludesReservations(t *testing.T) {
	l := measureRlimits()[0]
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var pages uint64
	if _, err := fmt.Sscan(string(statm), &pages); err != nil {
		t.Fatal(err)
	}
	reserved := pages * uint64(os.Getpagesize())

	l.limit = reserved + 16<<20
	if err := l.check(); err == nil || !strings.Contains(err.Error(), "ulimit -v") {
		t.Errorf("with 16 MiB to spare: got %v, want an error that names ulimit -v", err)
	}
	l.limit = reserved + 1<<30
	if err := l.check(); err != nil || l.usable() > 1<<29 {
		t.Errorf("with 1 GiB to spare: got %d usable bytes and error %v, want at most half", l.usable(), err)
	}
}
