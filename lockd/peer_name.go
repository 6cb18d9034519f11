package lockd

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// peerName returns the name of a node from the directory or from gossip, or its ID if the name is
// unknown. Gossip has the name before the directory's first probe of that node has succeeded.
func (n *node) peerName(id raft.PeerID) string {
	if !n.hasOpened() {
		return id.String()
	}
	if n.gossip != nil {
		for _, m := range n.gossip.Members() {
			if peers.RaftID(m.Peer) == id {
				return m.Name
			}
		}
	}
	return n.directory.Name(id)
}

// A peerNameHandler replaces the peer IDs in log attributes with node names. Components such as the
// Raft transport have only the IDs.
type peerNameHandler struct {
	slog.Handler
	peerName func(raft.PeerID) string
	// attrs are added to each record instead of to Handler, because a name can become known after a
	// component has created its logger.
	attrs []slog.Attr
}

func (h peerNameHandler) Handle(ctx context.Context, r slog.Record) error {
	named := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for _, a := range slices.AppendSeq(slices.Clone(h.attrs), r.Attrs) {
		named.AddAttrs(h.replaceID(a))
	}
	return h.Handler.Handle(ctx, named)
}

func (h peerNameHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Concat(h.attrs, attrs)
	return h
}

func (h peerNameHandler) WithGroup(name string) slog.Handler {
	return peerNameHandler{Handler: h.Handler.WithAttrs(h.attrs).WithGroup(name), peerName: h.peerName}
}

// replaceID returns a with the node's name if a refers to a node by its ID, and otherwise a itself.
// The key "node" is left alone, because messages about admission report an ID under it on purpose.
func (h peerNameHandler) replaceID(a slog.Attr) slog.Attr {
	if !slices.Contains([]string{"peer", "leader", "from", "to"}, a.Key) {
		return a
	}
	var id raft.PeerID
	text := a.Value.String()
	if _, err := fmt.Sscanf(text, "%d.%x", &id.Node, &id.Incarnation); err != nil || id.String() != text {
		return a
	}
	return slog.String(a.Key, h.peerName(id))
}
