package lockhistory

import (
	"context"
	"fmt"

	"github.com/lockd/lockd/internal/storage/historystore"
)

// CopyFrom fills the gaps in this node's durable history from another node, and returns the
// number of bytes written. The node must have a durable history. See [historystore.Store.CopyFrom].
func (s *Service) CopyFrom(ctx context.Context, src historystore.Source) (int64, error) {
	if err := s.confirm(ctx, historystore.ConfirmInterval); err != nil {
		return 0, err
	}
	return s.opts.Store.CopyFrom(ctx, src)
}

// Catalog lists the history files for another member. The list is empty if the durable
// history is turned off. Otherwise this node must be up to date, so that the files include the
// entries that the member has missed.
func (s *Service) Catalog(ctx context.Context, after string) (historystore.Catalog, error) {
	if s.opts.Store == nil {
		return historystore.Catalog{}, nil
	}
	defer s.relays.Add(-1)
	if s.relays.Add(1) > maxRelayed {
		return historystore.Catalog{}, errBusy
	}
	if err := s.confirm(ctx, historystore.ConfirmInterval); err != nil {
		return historystore.Catalog{}, err
	}
	return s.opts.Store.Catalog(ctx, after)
}

// ReadFile returns a part of a file in the result of [Service.Catalog].
func (s *Service) ReadFile(ctx context.Context, name string, offset int64) ([]byte, error) {
	if s.opts.Store == nil {
		return nil, ErrOff
	}
	defer s.relays.Add(-1)
	if s.relays.Add(1) > maxRelayed {
		return nil, errBusy
	}
	return s.opts.Store.ReadFile(ctx, name, offset)
}

var errBusy = fmt.Errorf("too many history requests from other nodes (maximum %d)", maxRelayed)
