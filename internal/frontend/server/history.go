package server

import (
	"context"
	"errors"

	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// History returns this node's history of locks.
func (s *Server) History() *lockhistory.Service { return s.history }

// queryHistory returns this node's records for a History request.
func (s *Server) queryHistory(ctx context.Context, q *query, req *wire.History) (wire.Message, *result) {
	reply, err := s.history.Query(ctx, req, q.visiblePrefixes(""), q.arrivedAt)
	switch {
	case errors.Is(err, lockhistory.ErrOff):
		return nil, rejection(wire.Unsupported, 0, err.Error())
	case err != nil:
		return nil, rejection(wire.Overloaded, overloadRetryAfter, err.Error())
	}
	return reply, nil
}
