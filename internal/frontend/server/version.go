package server

import (
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// isOutdated reports whether this node's state is below [locktable.MinVersion]. Such a state is
// either empty or was left by an earlier release. The node then serves only Status, which names the
// members that block the upgrade, so the rest of this package can ignore the older versions.
func (s *Server) isOutdated() bool { return s.version.Load() < locktable.MinVersion }

// rejectOutdated handles a message that arrives while the state is outdated. A keepalive, like
// any message without a response, ends the connection. The client then renews its session on
// another node at once.
func (c *client) rejectOutdated(m wire.Message) error {
	text := "the node has started, but has not caught up with a leader"
	if c.server.opts.UpgradeError != nil {
		if err := c.server.opts.UpgradeError(); err != nil {
			text = err.Error()
		}
	}
	if id, ok := requestID(m); ok {
		c.reject(m.Type(), id, rejection(wire.NoLeader, noLeaderRetryAfter, text))
		return nil
	}
	return conn.NewCloseError(wire.ShuttingDown, text)
}
