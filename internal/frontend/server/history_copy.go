package server

import (
	"context"
	"fmt"

	"github.com/lockd/lockd/internal/storage/historystore"
)

// CopyHistory fills the gaps in this node's durable history from another node, and returns the
// number of bytes written. The node must have a durable history. See [historystore.Store.CopyFrom].
func (s *Server) CopyHistory(ctx context.Context, src historystore.Source) (int64, error) {
	if err := s.confirmHistory(ctx, historystore.ConfirmInterval); err != nil {
		return 0, err
	}
	return s.opts.History.CopyFrom(ctx, src)
}

// HistoryCatalog lists the history files for another member. The list is empty if the durable
// history is turned off. Otherwise this node must be up to date, so that the files include the
// entries that the member has missed.
func (s *Server) HistoryCatalog(ctx context.Context, after string) (historystore.Catalog, error) {
	if s.opts.History == nil {
		return historystore.Catalog{}, nil
	}
	defer s.historyRelays.Add(-1)
	if s.historyRelays.Add(1) > maxRelayedHistory {
		return historystore.Catalog{}, errHistoryBusy
	}
	if err := s.confirmHistory(ctx, historystore.ConfirmInterval); err != nil {
		return historystore.Catalog{}, err
	}
	return s.opts.History.Catalog(ctx, after)
}

// ReadHistoryFile returns a part of a file in the result of [Server.HistoryCatalog].
func (s *Server) ReadHistoryFile(ctx context.Context, name string, offset int64) ([]byte, error) {
	if s.opts.History == nil {
		return nil, errHistoryOff
	}
	defer s.historyRelays.Add(-1)
	if s.historyRelays.Add(1) > maxRelayedHistory {
		return nil, errHistoryBusy
	}
	return s.opts.History.ReadFile(ctx, name, offset)
}

var errHistoryBusy = fmt.Errorf("too many history requests from other nodes (maximum %d)", maxRelayedHistory)
