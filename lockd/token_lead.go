package lockd

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/incarnation"
)

const (
	tokenLeadCheckInterval = time.Second
	tokenLeadLogInterval   = time.Hour
)

// tokenLead returns how far the fencing tokens are ahead of this node's clock.
func (s *storage) tokenLead() (lead incarnation.Lead) {
	s.state.View(func(t *locktable.Table) { lead = incarnation.LeadOf(t.Counter(), time.Now()) })
	return lead
}

// logTokenLead logs warnings while the tokens are ahead of the clock, until ctx is done.
func (s *storage) logTokenLead(ctx context.Context, log *slog.Logger) {
	var loggedFloor uint64
	var loggedAt time.Time
	for sleep.For(ctx, tokenLeadCheckInterval) {
		lead := s.tokenLead()
		isNew := lead.Floor != loggedFloor
		switch {
		case lead.Duration > 0 && (isNew || time.Since(loggedAt) >= tokenLeadLogInterval):
			log.Warn("fencing tokens are ahead of the clock; check the clocks and save a new backup, "+
				"because restoring an earlier one needs --token-floor",
				slog.Duration("ahead", lead.Duration), slog.Uint64("token_floor", lead.Floor))
			loggedAt = time.Now()
		case isNew:
			log.Info("the clock has caught up with the fencing tokens")
		}
		loggedFloor = lead.Floor
	}
}
