package tcp

import "github.com/lockd/lockd/raft"

// SuggestAddress reports an address to which a peer may have moved. While the peer is disconnected,
// the Transport dials that address and the one from SetPeers in turn. A wrong suggestion is
// harmless, because the handshake verifies the peer's identity.
//
// A suggestion replaces the previous one. It is ignored for a peer that SetPeers did not list.
func (t *Transport) SuggestAddress(peer raft.PeerID, address string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if ps := t.senders[peer]; ps != nil && ps.configured {
		ps.suggest(address)
	}
}

// PeerAddress returns the address of the outbound connection to a peer. If there is no such
// connection, it returns the address that was set for the peer, or "" for an unknown peer.
func (t *Transport) PeerAddress(peer raft.PeerID) (address string, connected bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if ps := t.senders[peer]; ps != nil {
		return ps.currentAddress()
	}
	return "", false
}

// addressOf returns the address of peer, or "" if it is unknown.
func (t *Transport) addressOf(peer raft.PeerID) string {
	address, _ := t.PeerAddress(peer)
	return address
}

// suggest sets the alternate address and ends the dial backoff.
func (ps *peerSender) suggest(address string) {
	if address == ps.address {
		address = ""
	}
	ps.mu.Lock()
	ps.alternate = address
	ps.mu.Unlock()
	ps.dialNow()
}

// nextAddress returns the address to dial after a dial to failed, which is empty if the latest dial
// succeeded. The configured address comes first.
func (ps *peerSender) nextAddress(failed string) string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if failed == ps.address && ps.alternate != "" {
		return ps.alternate
	}
	return ps.address
}

// currentAddress implements Transport.PeerAddress.
func (ps *peerSender) currentAddress() (address string, connected bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.writer != nil {
		return ps.dialed, true
	}
	return ps.address, false
}
