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

// accessControl authenticates nodes and HTTP callers, and holds the access rules.
type accessControl struct {
	config *Config
	log    *slog.Logger
	ports  *ports
	file   *access.File // nil without access rules
}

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
	if err := n.access.file.Reload(); err != nil {
		return err
	}
	if n.hasJoined() {
		n.member.clients.AccessChanged()
	}
	n.log.Info("access rules reloaded", slog.String("rules", n.access.rulesChecksum()))
	return nil
}

func (a *accessControl) hasRules() bool { return a.file != nil }

// rulesFunc returns a function that returns the current access rules. It returns nil if the node
// has no rules.
func (a *accessControl) rulesFunc() func() *access.Rules {
	if a.file == nil {
		return nil
	}
	return a.file.Rules
}

// rulesChecksum returns the checksum of the access rules, which is used to detect nodes with
// different rules.
func (a *accessControl) rulesChecksum() string {
	if a.file == nil {
		return peers.NoRules
	}
	return a.file.Rules().Checksum()
}

// open loads the access rules if Config.AccessFile is set.
func (a *accessControl) open() (err error) {
	var rules *access.Rules
	if a.config.AccessFile != "" {
		if a.file, err = access.Open(a.config.AccessFile, a.config.checkExposure); err != nil {
			return fmt.Errorf("load access rules: %w", err)
		}
		rules = a.file.Rules()
	}
	a.warnIfExposed(rules)
	return a.checkRulesKept()
}

// checkNode returns an error if the peer of a connection must not act as a node. With access rules,
// a node needs a certificate in every TLS mode.
func (a *accessControl) checkNode(conn net.Conn) error {
	if mux, ok := conn.(*tlsmux.Conn); ok {
		mux.Untrack()
		if tlsConn := mux.TLS(); tlsConn != nil {
			conn = tlsConn
		} else if !a.config.acceptsPlaintextNodes() {
			return errors.New("this node has access rules and requires TLS from other nodes")
		}
	}
	if _, isTLS := conn.(*tls.Conn); a.file != nil && (a.config.CheckNode == nil || !isTLS) {
		return errors.New("this node has access rules but no node certificates, so it cannot accept other nodes")
	}
	return a.config.checkNode(conn)
}
