package nemesis

import (
	"net"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestRegisterRejectsStaleWrite checks that a fenced register rejects a former holder's write, even
// if the new holder has only read so far.
func TestRegisterRejectsStaleWrite(t *testing.T) {
	tier.Full(t)
	for _, fenced := range []bool{false, true} {
		server := newRegisterServer(fenced)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			server.serve(l)
		}()
		former, current := registerClient{address: l.Addr().String()}, registerClient{address: l.Addr().String()}
		do := func(r *registerClient, req registerRequest) registerResponse {
			t.Helper()
			resp, err := r.do(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		increment := func(r *registerClient, token uint64, read registerResponse) registerResponse {
			t.Helper()
			return do(r, registerRequest{Name: "x", Write: true, Value: read.Value + 1, Floor: token, Token: token})
		}
		first := do(&former, registerRequest{Name: "x", Floor: 5, Token: 5})
		second := do(&current, registerRequest{Name: "x", Floor: 6, Token: 6})
		late := increment(&former, 5, first)
		if late.Stale != fenced {
			t.Errorf("fenced=%t: former holder's write = %+v, want it rejected if and only if fenced", fenced, late)
		}
		if resp := increment(&current, 6, second); resp.Stale || resp.Value != 1 {
			t.Errorf("fenced=%t: current holder's write = %+v, want value 1", fenced, resp)
		}
		writes, lost, stale := server.stats()
		want := [3]int64{2, 1, 0}
		if fenced {
			want = [3]int64{1, 0, 1}
		}
		if got := [3]int64{writes, lost, stale}; got != want {
			t.Errorf("fenced=%t: got writes, lost, stale = %v, want %v", fenced, got, want)
		}
		former.close()
		current.close()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		<-done
	}
}
