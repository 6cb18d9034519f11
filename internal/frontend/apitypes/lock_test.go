package apitypes_test

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/fields"
)

// TestHolderFields checks that every field of client.Holder either affects the JSON output of the
// CLI and the HTTP API, or is deliberately omitted.
func TestHolderFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":    "it is meaningful only within the holder's session",
		"Levels":   "reentrancy is internal to the holder",
		"Metadata": "it is the raw encoding of the client's identity and trace context",
	}
	synctest.Test(t, func(t *testing.T) { // the time until a break's deadline must not change
		samples := []client.Holder{
			{},
			{IsKey: true, KeyDeadline: client.NoExpiry},
			{Retained: client.EndReleased, Result: client.Result{Outcome: client.OutcomeFailed, HasExitCode: true}},
		}
		fields.Check(t, samples, omitted, func(h client.Holder) string {
			return encodeLock(t, client.LockInfo{Holders: []client.Holder{h}})
		})
	})
}

// TestWaiterFields is like TestHolderFields, for client.Waiter.
func TestWaiterFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":        "it is meaningful only within the waiter's session",
		"Metadata":     "it is the raw encoding of the client's identity and trace context",
		"SessionIndex": "it only identifies the successor in a handover",
		"Seq":          "it only identifies the successor in a handover",
	}
	fields.Check(t, []client.Waiter{{}}, omitted, func(w client.Waiter) string {
		return encodeLock(t, client.LockInfo{Waiters: []client.Waiter{w}})
	})
}

func encodeLock(t *testing.T, info client.LockInfo) string {
	t.Helper()
	b, err := json.Marshal(apitypes.NewLock(info))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
