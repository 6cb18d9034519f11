package membership

import (
	"log/slog"

	"github.com/hashicorp/memberlist"
)

// Message types. The type is the first byte of a message between members.
const (
	messageLeave      = 'B'
	messageKeyCommand = 'K'
)

// sendLeave notifies every member that this node is leaving. The extra message is needed because
// memberlist reports a graceful leave and a failure through the same callback. A member that misses
// it marks this node as failed, which costs only a few attempts to reconnect.
func (g *Gossip) sendLeave(list *memberlist.Memberlist) {
	name := g.opts.Self.Peer.name()
	for _, m := range g.Members() {
		if m.Status != Alive || m.Peer == g.opts.Self.Peer {
			continue
		}
		to := memberlist.Address{Addr: m.Address.String(), Name: m.Peer.name()}
		if err := list.SendToAddress(to, append([]byte{messageLeave}, name...)); err != nil {
			g.opts.Logger.Debug("failed to send leave message", slog.String("node", m.Name), slog.Any("error", err))
		}
	}
}

func decodeLeave(b []byte) (name string, ok bool) {
	if len(b) != 1+len(Peer{}.name()) || b[0] != messageLeave {
		return "", false
	}
	return string(b[1:]), true
}

func (g *Gossip) handleLeave(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch m, ok := g.members[name]; {
	case !ok || m.Status == Left:
	case m.Status == Alive:
		g.leavingMembers[name] = struct{}{}
	// memberlist processes queued messages in reverse order, so the member may be marked as failed
	// before its leave message is handled.
	default:
		m.Status = Left
		g.members[name] = m
		g.notifyChange()
	}
}
