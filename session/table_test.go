package session_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

// A late request of an ended session must not act on a later session with the same ID.
func TestFindDistinguishesSessionsWithOneID(t *testing.T) {
	table, id := session.NewTable[struct{}](), session.ID{1}
	ended, _ := table.Open(1, id, time.Second, 0, nil)
	table.End(ended, session.End{How: 1, Index: 2})
	reopened, _ := table.Open(3, id, time.Second, 0, nil)
	if s := table.Find(ended.Ref()); s != nil {
		t.Errorf("Find(%v) returned the session %v, want nil", ended.Ref(), s.Ref())
	}
	if s := table.Find(reopened.Ref()); s != reopened {
		t.Errorf("Find(%v) did not return the live session", reopened.Ref())
	}
}
