package lockd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/peers"
)

// warning returns the problems that /ready reports with status 200. A full or stalled disk is only
// a warning, because an unready node would be taken out of service and clients could no longer keep
// or release their locks.
func (n *node) warning() error {
	return errors.Join(n.member.disk.CheckGrowth(), n.member.stallError(), n.mismatchError())
}

// stallError returns an error if the log writes of this node, which must have joined, are stalled.
func (m *member) stallError() error {
	if m.cluster.IsDiskStalled() {
		return fmt.Errorf("the disk of node %s is stalled: log writes take more than a second", m.config.Name)
	}
	return nil
}

// mismatches describes the peers whose security settings are incompatible with this node's.
func (n *node) mismatches() []string {
	if !n.hasOpened() {
		return nil
	}
	return cluster.Mismatches(&n.ports.tlsMismatches, n.gossip)
}

// mismatchError returns the mismatches as one error, or nil if there are none.
func (n *node) mismatchError() error {
	if list := n.mismatches(); len(list) > 0 {
		return errors.New(strings.Join(list, "; "))
	}
	return nil
}

// joinError returns the reason why the node has no cluster yet, or nil if no reason is known.
func (n *node) joinError() error {
	err := n.joiner.lastErr.get()
	for _, m := range n.mismatches() {
		if err == nil || !strings.Contains(err.Error(), m) {
			err = errors.Join(err, errors.New(m))
		}
	}
	if len(n.ports.tlsMismatches.Recent()) > 0 {
		return peers.WithCode(CodeTLSMismatch, err)
	}
	return err
}
