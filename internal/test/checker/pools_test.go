package checker

import (
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/model"
)

func TestShardChecks(t *testing.T) {
	shard := func(key string, token uint64, count int, call, end int64) Operation {
		return Operation{
			Kind: Shard, Pool: "p", Keys: []string{key}, Token: token, PoolCount: count,
			Call: call, Return: end, Outcome: OK,
		}
	}
	first, unfinished := shard("p/0", 5, 2, 10, 20), shard("p/0", 5, 2, 10, 0)
	lost := Operation{Kind: Lost, Token: 5, Call: 12}
	for name, test := range map[string]struct {
		operations []Operation
		want       []string
	}{
		"move and resize":       {[]Operation{first, shard("p/1", 6, 2, 15, 20), shard("p/0", 7, 3, 20, 30)}, nil},
		"two owners":            {[]Operation{first, shard("p/0", 6, 2, 19, 30)}, []string{"validity"}},
		"function after a loss": {[]Operation{first, lost, shard("p/0", 6, 3, 19, 30)}, nil},
		"killed owner":          {[]Operation{unfinished, shard("p/0", 6, 2, 99, 0)}, []string{"validity"}},
		"expired owner":         {[]Operation{shard("p/0", 5, 2, 10, 150), shard("p/0", 6, 2, 100, 0)}, nil},
		"lower token":           {[]Operation{first, shard("p/0", 4, 2, 20, 30)}, []string{"shards"}},
		"two counts":            {[]Operation{first, shard("p/1", 6, 3, 19, 30)}, []string{"shards"}},
	} {
		r := &report{countByCheck: map[string]int{}}
		checkIntervals(holdIntervals(test.operations, map[uint64]int64{4: 100, 5: 100, 6: 200, 7: 200}), nil, r)
		if got := sortedKeys(r.countByCheck); !slices.Equal(got, test.want) {
			t.Errorf("%s: the checks %q failed, want %q: %v", name, got, test.want, r.Err())
		}
	}
}

// A restart delay can end in the entry that raises the token counter, so the pool's grant gets the
// first token after the jump.
func TestModelSkipsTokenAfterRaise(t *testing.T) {
	m := model.New()
	m.RaiseToMinVersion()
	m.SkipToken(101)
	m.Apply(1, 1, &locktable.RaiseTokens{Seed: 100}, 0)
	if got := m.LastToken(); got != 101 {
		t.Errorf("the last token is %d, want 101", got)
	}
}
