package lockd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// ReloadAccess reloads the access rules from Config.AccessFile. The new rules take effect
// immediately. If it returns an error, the previous rules remain in effect.
func (s *Server) ReloadAccess() error {
	if s.config.AccessFile == "" {
		return nil
	}
	n, err := s.openedNode()
	if err != nil {
		return err
	}
	if err := n.access.Reload(); err != nil {
		return err
	}
	if n.hasJoined() {
		n.clients.AccessChanged()
	}
	n.log.Info("access rules reloaded", slog.String("rules", n.access.Rules().Checksum()))
	return nil
}

// rulesFunc returns a function that returns the current access rules. It returns nil if the node
// has no rules.
func (n *node) rulesFunc() func() *access.Rules {
	if n.access == nil {
		return nil
	}
	return n.access.Rules
}

// rulesChecksum returns the checksum of the access rules, which is used to detect nodes with
// different rules.
func (n *node) rulesChecksum() string {
	if n.access == nil {
		return peers.NoRules
	}
	return n.access.Rules().Checksum()
}

// openAccess loads the access rules if Config.AccessFile is set.
func (n *node) openAccess() (err error) {
	var rules *access.Rules
	if n.config.AccessFile != "" {
		if n.access, err = access.Open(n.config.AccessFile, n.config.checkExposure); err != nil {
			return fmt.Errorf("load access rules: %w", err)
		}
		rules = n.access.Rules()
	}
	n.warnIfExposed(rules)
	return n.checkRulesKept()
}

// checkNode returns an error if the peer of a connection must not act as a node. With access rules,
// a node needs a certificate in every TLS mode.
func (n *node) checkNode(conn net.Conn) error {
	if mux, ok := conn.(*tlsmux.Conn); ok {
		mux.Untrack()
		if tlsConn := mux.TLS(); tlsConn != nil {
			conn = tlsConn
		} else if !n.config.acceptsPlaintextNodes() {
			return errors.New("this node has access rules and requires TLS from other nodes")
		}
	}
	if _, isTLS := conn.(*tls.Conn); n.access != nil && (n.config.CheckNode == nil || !isTLS) {
		return errors.New("this node has access rules but no node certificates, so it cannot accept other nodes")
	}
	return n.config.checkNode(conn)
}
