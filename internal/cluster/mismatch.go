package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft/tcp"
)

// Mismatches describes the peers that recently failed to communicate with this node because their
// TLS settings, certificates, gossip keys or cluster names are incompatible. Gossip may be nil.
func Mismatches(log *tcp.MismatchLog, gossip *membership.Gossip) []string {
	var list []string
	for _, e := range log.Recent() {
		list = append(list, e.Error())
	}
	if gossip != nil {
		for _, r := range gossip.Mismatches() {
			list = append(list, fmt.Sprintf("gossip mismatch with %s: %v", r.Address, r.Reason))
		}
	}
	return list
}

var errMajorityDown = peers.WithCode(nodetypes.CodeNoLeader,
	errors.New("no leader is known: a majority of the voters are down or cannot reach each other"))

// withMismatches adds the recent mismatches to err, which explains why the node has no leader.
//
// A TLS mismatch on an outbound connection proves that the peer is running, so that mismatch is
// reported instead of errMajorityDown. A mismatch on an inbound connection proves nothing, because
// any host can cause one.
func (n *Node) withMismatches(err error) error {
	log := n.Transport.Mismatches()
	text := strings.Join(Mismatches(log, n.Gossip), "; ")
	tlsErrors := log.Recent()
	isOutbound := func(e *tcp.TLSError) bool { return !e.Inbound }
	switch {
	case text == "":
		return err
	case errors.Is(err, errMajorityDown) && slices.ContainsFunc(tlsErrors, isOutbound):
		return peers.WithCode(nodetypes.CodeTLSMismatch, errors.New("no leader is known: "+text))
	case len(tlsErrors) > 0 && !errors.Is(err, errRemoved):
		return peers.WithCode(nodetypes.CodeTLSMismatch, fmt.Errorf("%w; %s", err, text))
	}
	return fmt.Errorf("%w; %s", err, text)
}
