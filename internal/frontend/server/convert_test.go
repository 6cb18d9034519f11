package server

import (
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
)

// Resetting the number of slots frees memory, so a full leader must take it from a follower too.
func TestForwardedResetOfSlotsDoesNotGrow(t *testing.T) {
	for limit, want := range map[uint32]bool{0: false, 3: true} {
		if grows, ok := forwardable(&locktable.SetSlots{Name: "a", Limit: limit}); !ok || grows != want {
			t.Errorf("%d slots: grows %v, forwardable %v", limit, grows, ok)
		}
	}
}
