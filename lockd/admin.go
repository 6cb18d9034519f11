package lockd

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/admin"
)

// A KeyCommand is one step of a gossip key rotation. See [Server.RotateKeys].
type KeyOrder struct {
	Kind KeyOrderKind `json:"kind"`
	// Key is the base64-encoded key for KeyInstall, and the key ID for the other kinds.
	Key string `json:"key"`
}

// KeyCommandKind selects the step that a KeyCommand performs.
type KeyOrderKind string

// The steps of a key rotation, in order.
const (
	KeyInstall KeyOrderKind = "install"
	KeyUse     KeyOrderKind = "use"
	KeyRemove  KeyOrderKind = "remove"
)

// JoinRequest is the body of POST /cluster/join. See [Server.Join].
type JoinOrder struct {
	Seed string `json:"seed"`
}

// CommandResult is the response to a successful admin command. Done is a human-readable description
// of the change.
type OrderDone struct {
	Done string `json:"done"`
}

// adminHandler returns the handler of the admin endpoints on the HTTP port.
func (n *node) adminHandler() http.Handler {
	mux := admin.New(admin.Options{
		Metrics: n.config.Metrics, Pprof: n.config.Pprof, Logger: n.log,
		CatchUp: n.catchUp, Save: n.writeSnapshot, Warning: n.warning,
		Ready:  func(ctx context.Context) error { return setErrorCode(ctx, n.checkReady(ctx)) },
		Status: func(ctx context.Context) (any, error) { return n.status(ctx) },
	})
	admin.Report(mux, "/gossip", func(context.Context) ([]GossipMember, error) { return n.gossipMembers(), nil })
	admin.Report(mux, "/cluster/health", func(ctx context.Context) (*ClusterHealth, error) {
		health, err := n.health(ctx)
		return health, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/init", func(ctx context.Context, _ struct{}) (OrderDone, error) {
		return OrderDone{"cluster created"}, setErrorCode(ctx, n.initCluster(ctx))
	})
	admin.Handle(mux, "/cluster/join", func(ctx context.Context, req JoinOrder) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Node: req.Seed})
		result, err := n.joinSeed(ctx, req.Seed)
		return OrderDone{result}, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/order", func(ctx context.Context, req Order) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Action: string(req.Kind), Node: req.Node, Force: req.Force})
		result, err := n.execute(ctx, req)
		return OrderDone{result}, setErrorCode(ctx, err)
	})
	admin.Handle(mux, "/cluster/end-wait", n.serveEndWait)
	admin.Handle(mux, "/keyring", func(ctx context.Context, req KeyOrder) (OrderDone, error) {
		auditAdmin(ctx, AuditDetails{Action: string(req.Kind)}) // omit the key, which is a secret
		return OrderDone{"keyring updated on all nodes"}, setErrorCode(ctx, n.rotateKeys(ctx, req))
	})
	// Diagnostics change no state, but they use POST because they put load on the disk and on
	// peers.
	admin.Handle(mux, "/doctor", func(ctx context.Context, _ struct{}) (*Checkup, error) { return n.diagnose(ctx) })
	return withResponseHeader(mux)
}
