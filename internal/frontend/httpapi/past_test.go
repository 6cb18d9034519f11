package httpapi_test

import (
	"fmt"
	"net/http"
	"testing"
)

// TestPast: what was is told in the shapes of the command line.
func TestPast(t *testing.T) {
	t.Parallel()
	n := start(t)
	for range 2 {
		l, err := n.beside.Lock(t.Context(), "jobs/nightly")
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	l, err := n.beside.Lock(t.Context(), "jobs/nightly")
	if err != nil {
		t.Fatal(err)
	}
	var h struct {
		Silent []string
		Holds  []struct{ Identity, How string }
	}
	if n.ask("GET", "/v1/locks/jobs%2Fnightly/history", "", &h); len(h.Silent) > 0 || len(h.Holds) != 3 || h.Holds[0].How != "released" || h.Holds[2].Identity != "beside" {
		t.Errorf("history: %+v", h)
	}
	var c struct{ Tokens []struct{ Validity string } }
	body := fmt.Sprintf(`{"tokens":[{"name":"jobs/nightly","token":%d},{"name":"jobs/nightly","token":1},{"name":"a","token":1}]}`, l.Token())
	if n.ask("POST", "/v1/tokens:check", body, &c); fmt.Sprint(c.Tokens) != "[{valid} {stale} {free}]" {
		t.Errorf("tokens: %+v", c)
	}
	for _, of := range []string{"", "?name=jobs/nightly"} {
		var l struct {
			Minutes []struct {
				Held int `json:"held_ms"`
			}
		}
		if n.ask("GET", "/v1/timeline"+of, "", &l); len(l.Minutes) == 0 || len(l.Minutes) > 2 {
			t.Fatalf("timeline%s: %+v", of, l)
		}
		held := 0
		for _, m := range l.Minutes {
			held += m.Held
		}
		if held == 0 {
			t.Errorf("timeline%s: %+v", of, l)
		}
	}
	var s struct {
		Sessions []struct{ Identity string }
		Next     uint64
	}
	if n.ask("GET", "/v1/sessions?limit=1", "", &s); len(s.Sessions) != 1 || s.Sessions[0].Identity != "beside" || s.Next != 0 {
		t.Errorf("sessions: %+v", s)
	}
	var top struct{ Locks []any }
	if status := n.ask("GET", "/v1/top", "", &top); status != http.StatusOK || top.Locks == nil {
		t.Errorf("top: %d %+v", status, top)
	}
	var known struct {
		Status struct{ Role string }
		Health struct{ Voters int }
	}
	if n.ask("GET", "/v1/cluster", "", &known); known.Status.Role != "leader" || known.Health.Voters != 1 {
		t.Errorf("cluster: %+v", known)
	}
}
