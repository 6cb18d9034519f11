package locktable_test

import (
	"errors"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

// TestNewerClusterVersion checks that applying or loading an unsupported cluster version returns
// ErrVersion and not ErrCorrupt.
func TestNewerClusterVersion(t *testing.T) {
	table := locktable.NewTable()
	upgrade := locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion + 1})
	if _, err := table.Apply(1, 1, upgrade); !errors.Is(err, locktable.ErrVersion) {
		t.Errorf("Apply returned %v, want ErrVersion", err)
	}
	if index, _ := table.Index(); index != 0 {
		t.Errorf("index = %d after the failed upgrade, want 0", index)
	}
	// The trailing bytes have an unknown format.
	meta := []byte{2, locktable.MaxVersion + 1, 0xff, 0xff}
	_, err := locktable.NewLoader(1, 1, meta)
	if !errors.Is(err, locktable.ErrVersion) || errors.Is(err, locktable.ErrCorrupt) {
		t.Errorf("NewLoader returned %v, want only ErrVersion", err)
	}
}
