package supervise

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestMergeEnv checks that lockd's own variables replace inherited variables with the same names.
func TestMergeEnv(t *testing.T) {
	tier.System(t)
	got := MergeEnv(
		[]string{"PATH=/bin", "LOCKD_TOKEN=1", "LOCKD_TOKEN_FILE=x", "TRACEPARENT=old", "LOCKD_LOCK=outer", "EMPTY="},
		[]string{"LOCKD_LOCK=inner", "LOCKD_TOKEN=2"})
	want := []string{"PATH=/bin", "LOCKD_TOKEN_FILE=x", "EMPTY=", "LOCKD_LOCK=inner", "LOCKD_TOKEN=2"}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("MergeEnv() = %q, want %q", got, want)
	}
}
