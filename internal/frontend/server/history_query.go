package server

import (
	"context"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// queryHistory returns this node's records for a History request.
func (s *Server) queryHistory(_ context.Context, _ *query, req *wire.History) (m wire.Message, res *result) {
	s.opts.State.View(func(t *locktable.Table) { m = s.history.holds(t, req) })
	return m, nil
}
