package lockd

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/admin"
)

// KeyOrder asks for a step of a rotation of the gossip keys; see membership.Gossip.
type KeyOrder struct {
	Kind KeyOrderKind `json:"kind"`
	Key  string       `json:"key"` // base64 to install; else the name of the key
}

// KeyOrderKind says what a KeyOrder asks for.
type KeyOrderKind string

// Kinds of orders about keys, in the order of a rotation.
const (
	KeyInstall KeyOrderKind = "install"
	KeyUse     KeyOrderKind = "use"
	KeyRemove  KeyOrderKind = "remove"
)

// JoinOrder asks a node without a cluster to join the one of the nodes at a gossip address; see Server.Join.
type JoinOrder struct {
	Seed string `json:"seed"`
}

// OrderDone says what an order has done.
type OrderDone struct {
	Done string `json:"done"`
}

// admin is the HTTP port.
func (n *node) admin() http.Handler {
	mux := admin.New(admin.Options{
		Metrics: n.config.Metrics, Pprof: n.config.Pprof, Logger: n.log,
		CatchUp: n.catchUp, Save: n.save, Warning: n.warning,
		Ready:  func(ctx context.Context) error { return setErrorCode(ctx, n.ready(ctx)) },
		Status: func(ctx context.Context) (any, error) { return n.status(ctx) },
	})
	admin.Report(mux, "/gossip", func(context.Context) ([]GossipMember, error) { return n.gossipMembers(), nil })
	admin.Report(mux, "/cluster/health", func(ctx context.Context) (*ClusterHealth, error) {
		health, err := n.health(ctx)
		return health, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/init", func(ctx context.Context, _ struct{}) (OrderDone, error) {
		return OrderDone{"the cluster was created"}, setErrorCode(ctx, n.init(ctx))
	})
	admin.Handle(mux, "/cluster/join", func(ctx context.Context, o JoinOrder) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Node: o.Seed})
		done, err := n.seekAt(ctx, o.Seed)
		return OrderDone{done}, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/order", func(ctx context.Context, o Order) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Action: string(o.Kind), Node: o.Node, Force: o.Force})
		done, err := n.order(ctx, o)
		return OrderDone{done}, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/end-wait", n.serveEndWait)
	admin.Handle(mux, "/keyring", func(ctx context.Context, o KeyOrder) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Action: string(o.Kind)}) // without the key, which is a secret
		return OrderDone{"all nodes have followed"}, setErrorCode(ctx, n.rotate(ctx, o))
	})
	// It changes nothing, but keeps the disk and the others busy.
	admin.Handle(mux, "/doctor", func(ctx context.Context, _ struct{}) (*Checkup, error) { return n.check(ctx) })
	return withResponseHeader(mux)
}
