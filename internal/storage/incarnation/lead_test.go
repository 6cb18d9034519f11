package incarnation

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

func tokenAt(t *testing.T, wall time.Time) uint64 {
	t.Helper()
	token, err := locktable.TokenSeed(wall, time.Time{}, time.Time{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestLeadLastsUntilTheClockCatchesUp(t *testing.T) {
	raised := time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)
	token := tokenAt(t, raised)
	if got := LeadOf(token, raised.Add(-time.Hour)); got.Duration != time.Hour || got.Floor < token+headroom {
		t.Errorf("got %+v, want an hour and a floor well above %d", got, token)
	}
	for _, now := range []time.Time{raised.Add(-time.Second), raised.Add(time.Hour), time.Unix(0, 0)} {
		if got := LeadOf(token, now); got != (Lead{}) {
			t.Errorf("at %v: got %+v, want no lead", now, got)
		}
	}
}

func TestSeedOfTokensAheadOfTheClock(t *testing.T) {
	saved := time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)
	token := tokenAt(t, saved.Add(24*time.Hour))
	granted := token + 1e9 // after the backup
	for _, fileTime := range []time.Time{{}, time.Unix(0, 0), saved} {
		seed, err := Seed(saved, fileTime, token, 0)
		if err != nil || seed < granted || seed > tokenAt(t, saved.AddDate(0, 2, 0)) {
			t.Errorf("file time %v: got %d, %v; want a seed somewhat above %d", fileTime, seed, err, granted)
		}
	}
	for age := range 3 {
		seed, err := Seed(saved.Add(time.Duration(age)*time.Second), saved, token, 0)
		if err != nil || seed < granted {
			t.Errorf("restore %d: got %d, %v; want at least %d", age, seed, err, granted)
		}
		granted = seed + 1e6
	}
	for name, test := range map[string]struct {
		now          time.Time
		token, floor uint64
	}{
		"clock before the backup": {saved.Add(-time.Second), token, 0},
		"lead within clock skew":  {saved, tokenAt(t, saved.Add(time.Minute)), 0},
		"floor too low":           {saved, token, token - 1},
		"no room for tokens":      {saved, locktable.MaxSeed, 0},
	} {
		if seed, err := Seed(test.now, saved, test.token, test.floor); err == nil {
			t.Errorf("%s: got seed %d, want an error", name, seed)
		}
	}
}
