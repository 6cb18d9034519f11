package session_test

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

// BenchmarkKeepAlive renews 100,000 sessions in round-robin order. Each loop iteration processes
// 1,000 keepalives with one quorum round. One operation is one keepalive and its response.
func BenchmarkKeepAlive(b *testing.B) {
	const sessions, batch = 100_000, 1000
	params := make([]session.Params, sessions)
	for i := range params {
		params[i] = session.Params{Life: session.Ref{Index: uint64(i + 1)}, TTL: 15 * time.Second}
		binary.BigEndian.PutUint64(params[i].Life.ID[:], uint64(i)*0x9e3779b97f4a7c15)
	}
	k := session.NewKeeper(1, 0)
	k.Start(0, 0, slices.Values(params))
	now, round, responses := time.Duration(0), uint64(0), 0
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		k.KeepAlive(now, session.KeepAlive{Life: params[i%sessions].Life, Number: uint64(i)})
		if i%batch != batch-1 {
			continue
		}
		now += 100 * time.Millisecond
		k.Step(now)
		k.RoundDone(round, 1)
		out := k.Output(now, 1, session.Work{})
		if responses += len(out.Answers); len(out.Expire) > 0 {
			b.Fatalf("got %d expired sessions, want 0", len(out.Expire))
		}
		round = out.Round
	}
	if b.N > 2*batch && responses < b.N-2*batch {
		b.Fatalf("got %d responses to %d keepalives", responses, b.N)
	}
}
