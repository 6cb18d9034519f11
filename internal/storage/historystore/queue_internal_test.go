package historystore

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
)

func TestPeriodStartsAfterAGap(t *testing.T) {
	const end = 24 * time.Hour
	for name, tc := range map[string]struct{ start, want time.Duration }{
		"later":          {end + time.Second, end + time.Second},
		"adjacent":       {end, end + minGap},
		"overlapping":    {end - holdorder.MaxEntryDelay, end + minGap},
		"clock set back": {end - time.Hour, end - time.Hour},
	} {
		q := queue{interruptedAt: int64(end)}
		q.cover(int64(tc.start), int64(tc.start))
		if got := time.Duration(q.open.span.from); got != tc.want {
			t.Errorf("%s: the period starts at %v, want %v", name, got, tc.want)
		}
	}
}
