package request

import (
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// zeroRequests returns a zero value of every request that the wire package can decode.
func zeroRequests(t *testing.T) (requests []wire.Message) {
	t.Helper()
	for i := range 256 {
		typ := wire.Type(i)
		if m := wire.New(typ); m != nil && (&wire.Unknown{Kind: typ}).IsRequest() {
			requests = append(requests, m)
		}
	}
	if len(requests) == 0 {
		t.Fatal("found no request types")
	}
	return requests
}

// TestEveryRequestIsRegistered checks that every request of the protocol has a complete entry in
// requestTypes. It also calls the functions of each entry, which panic if they expect another type.
func TestEveryRequestIsRegistered(t *testing.T) {
	methods := make(map[string]wire.Type)
	for _, m := range zeroRequests(t) {
		typ := m.Type()
		t.Run(typ.String(), func(t *testing.T) {
			rt := &requestTypes[typ]
			if rt.method == "" {
				t.Fatal("requestTypes has no entry with a method name for this request")
			}
			if other, ok := methods[rt.method]; ok {
				t.Errorf("method %q is also used by %v", rt.method, other)
			}
			methods[rt.method] = typ
			if (rt.Permission.Verb == "") != (rt.Permission.Scope == NoLocks) {
				t.Errorf("got permission %+v, want either a verb or the scope noLocks", rt.Permission)
			}
			if (rt.NoHoldCode != 0) != (rt.Permission.Scope == WholeHold) {
				t.Errorf("got noHoldCode = %v, want it set if and only if the scope is wholeHold", rt.NoHoldCode)
			}
			_, cmd := ToCommand(m)
			if _, isQuery := ToQuery(m); isQuery == (cmd != nil) {
				t.Errorf("got query = %t and command = %T, want exactly one of them", isQuery, cmd)
			}
			if cmd != nil {
				if _, ok := Forwardable(cmd); !ok {
					t.Errorf("%T is not forwardable", cmd)
				}
				if rt.audit == nil {
					t.Error("command has no audit options")
				}
			}
			if record := NewAuditRecord(m, "", nil); record.Type != typ {
				t.Errorf("audit record has type %v, want %v", record.Type, typ)
			}
		})
	}
}

func TestLeaderCommandsAreNotForwardable(t *testing.T) {
	for _, cmd := range []locktable.Command{
		&locktable.Expire{}, &locktable.Tick{}, &locktable.Incarnate{}, &locktable.Upgrade{},
		&locktable.EndBroken{}, &locktable.EndEmbargo{}, &locktable.RaiseTokens{},
	} {
		if _, ok := Forwardable(cmd); ok {
			t.Errorf("forwardable(%T) = true, want false", cmd)
		}
	}
}

// TestSlotLimitResetDoesNotGrowState checks that resetting a slot limit does not count as growing
// the state. The reset frees memory, so a leader that is low on memory must accept it.
func TestSlotLimitResetDoesNotGrowState(t *testing.T) {
	for limit, want := range map[uint32]bool{0: false, 3: true} {
		if grows, ok := Forwardable(&locktable.SetSlots{Name: "a", Limit: limit}); !ok || grows != want {
			t.Errorf("limit %d: got grows = %t, ok = %t, want %t, true", limit, grows, ok, want)
		}
	}
}
