package budget

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd/locktable"
)

const (
	// stateShare is how many percent of the memory the replicated state may take by default. The collector needs as much again at worst, and
	// a start reads the checkpoint beside the state that it builds.
	stateShare = 40
	// stateLeast keeps a node usable where next to no memory is found.
	stateLeast = 16 << 20

	budgetsEvery = time.Second // between two looks at how full the budgets are
	budgetWarns  = 80          // percent from which on the node warns
	budgetCalm   = 70          // percent below which it may warn again
)

// Budget is how much a node has of something, in bytes or by number, and how much it may have: state, connections, handshakes, buffers,
// commands or keepalives.
type Budget struct {
	Name  string `json:"budget"`
	Used  uint64 `json:"used"`
	Limit uint64 `json:"limit"`
}

// Percent returns how many percent of it are used.
func (b Budget) Percent() uint64 { return b.Used * 100 / max(b.Limit, 1) }

// State bounds the memory that the replicated state takes. When it is used up, the leader refuses what makes the state grow. Releases,
// renewals, reads and expiries go on. A limit that is applied with each entry would have to be the same number on every node, and in the log.
type State struct {
	view   func(func(*locktable.Table))
	most   uint64
	used   atomic.Uint64
	takers takers
}

// NewState returns the budget of the state that view shows: so many bytes at most, or a part of the memory that there is for 0.
func NewState(most uint64, view func(func(*locktable.Table))) *State {
	s := &State{view: view, most: cmp.Or(most, defaultMost()), takers: takers{turn: make(chan struct{}, 1)}}
	s.Weigh()
	return s
}

// DefaultFor returns the default state budget of a node with the given volume size and minimum free
// space, both in bytes. A volume size of 0 means that it is unknown.
//
// The volume bounds the budget only if the node depends on the scaled default of the minimum free
// space to accept any lock. Any other node may have stored a larger state under an earlier release,
// and would reject all new locks after an upgrade.
func DefaultFor(volume, minFree uint64) uint64 {
	limits := checkpoint.LimitsOf(volume)
	if volume == 0 || volume > checkpoint.LimitsOf(checkpoint.LargeVolume).MinFree || minFree != limits.MinFree {
		return defaultMost()
	}
	return min(defaultMost(), limits.State)
}

// defaultMost returns the budget of a state where nothing is configured.
func defaultMost() uint64 { return max(host.MemoryLimit()/100*stateShare, stateLeast) }

// Most returns how many bytes the state may take.
func (s *State) Most() uint64 { return s.most }

// Note takes in how large the state is after an entry.
func (s *State) Note(size uint64) { s.used.Store(size) }

// Weigh takes in the state that there is.
func (s *State) Weigh() { s.view(func(t *locktable.Table) { s.Note(uint64(t.Size())) }) }

// All returns how full a node is: its state, and what its client port has.
func (s *State) All(port *server.Server) []Budget {
	f := port.Fills()
	of := func(name string, b server.Fill) Budget { return Budget{Name: name, Used: b.Used, Limit: b.Limit} }
	return []Budget{
		{Name: "state", Used: s.used.Load(), Limit: s.most},
		of("connections", f.Connections), of("handshakes", f.Handshakes), of("buffers", f.Buffers), of("commands", f.Commands),
		of("keepalives", f.KeepAlives),
	}
}

// Watch warns of budgets that are nearly full, until ctx ends.
func (s *State) Watch(ctx context.Context, port *server.Server, log *slog.Logger) error {
	every := time.NewTicker(budgetsEvery)
	defer every.Stop()
	nearly := make(map[string]bool)
	for {
		warnNearlyFull(log, s.All(port), nearly)
		select {
		case <-ctx.Done():
			return nil
		case <-every.C:
		}
	}
}

// warnNearlyFull warns of each budget that has become nearly full, once until it has become much emptier. Nearly is what it knows of them.
func warnNearlyFull(log *slog.Logger, budgets []Budget, nearly map[string]bool) {
	for _, b := range budgets {
		switch percent := b.Percent(); {
		case percent >= budgetWarns && !nearly[b.Name]:
			nearly[b.Name] = true
			log.Warn("a budget is nearly full; \"lockd status NODE\" shows who takes most", slog.String("budget", b.Name), slog.Uint64("used", b.Used),
				slog.Uint64("limit", b.Limit), slog.Uint64("percent", percent))
		case percent < budgetCalm:
			nearly[b.Name] = false
		}
	}
}
