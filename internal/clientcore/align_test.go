package clientcore_test

import (
	"math"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// Advice moves a KeepAlive to the middle of a cycle. No advice, however wrong, delays one or makes a flood of them.
func TestAdviceOnlyAdvancesAKeepAlive(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ answered, cycle, want time.Duration }{
		{30 * ms, 0, 2000 * ms},
		{30 * ms, 100 * ms, 1980 * ms},
		{50 * ms, 100 * ms, 2000 * ms},
		{70 * ms, 100 * ms, 1920 * ms},
		{1900 * ms, 100 * ms, 2000 * ms},
		{30 * ms, time.Second, 2000 * ms},
		{30 * ms, -100 * ms, 2000 * ms},
		{30 * ms, math.MaxInt64, 2000 * ms},
	} {
		m, err := clientcore.New(clientcore.Config{TTL: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		m.Connected(0, 0)
		m.Receive(0, 0, clientcore.OpenAnswer{Code: clientcore.Done, Index: 1})
		life, _ := m.Life()
		sent, _ := m.Deadline()
		m.Wake(sent)
		m.Receive(sent+c.answered, 0, clientcore.KeepAliveAnswer{Life: life, Number: 1, Code: clientcore.Done, Cycle: c.cycle})
		if next, _ := m.Deadline(); next-sent != c.want {
			t.Errorf("answered after %v with a cycle of %v: the next KeepAlive follows after %v, want %v", c.answered, c.cycle, next-sent, c.want)
		}
	}
}
