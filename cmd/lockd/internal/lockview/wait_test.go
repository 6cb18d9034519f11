package lockview

import (
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
)

func TestEstimateOfShortWait(t *testing.T) {
	got := FormatEstimate(client.Explanation{Expected: 120 * time.Millisecond, Holds: 5})
	if want := "about 120ms, based on the last 5 holds"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
