package client

import (
	"errors"
	"testing"
)

// TestErrorOpKeepsReleasedValues checks that Error.Op has the values of version 0.2.0, even where
// the error message uses different words.
func TestErrorOpKeepsReleasedValues(t *testing.T) {
	for _, test := range []struct{ op, released, message string }{
		{opExplain, "ask why", "lockd: explain: failed"},
		{opLeader, "ask for the leader of", "lockd: get leader of: failed"},
		{opNominate, "name the next holder of", "lockd: nominate successor for: failed"},
		{opSetSlots, "set the slots of", "lockd: set the slots of: failed"},
		{opReleaseLeases, "give back leases", "lockd: release abandoned leases: failed"},
	} {
		err := &Error{Op: test.op, Known: true, Err: errors.New("failed")}
		if err.Op != test.released || err.Error() != test.message {
			t.Errorf("got Op %q and message %q, want %q and %q", err.Op, err, test.released, test.message)
		}
	}
}
