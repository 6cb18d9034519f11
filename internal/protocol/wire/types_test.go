package wire_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestEveryTypeIsRegistered checks that every exported Type constant has a registry entry for the
// message of the same name. The codec cannot encode or decode a message without one.
func TestEveryTypeIsRegistered(t *testing.T) {
	found := 0
	for _, c := range readSource(t).consts {
		name, exported := strings.CutPrefix(c.name, "Type")
		if c.typ != "Type" || !exported {
			continue
		}
		found++
		number, err := strconv.ParseUint(c.value, 0, 8)
		if err != nil {
			t.Fatalf("parse the value of %s: %v", c.name, err)
		}
		if got := wire.Type(number).String(); got != name {
			t.Errorf("%s is registered as %q, want %q", c.name, got, name)
		}
	}
	if want := len(examples()); found != want {
		t.Errorf("found %d Type constants, want %d", found, want)
	}
}
