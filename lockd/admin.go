package lockd

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/admin"
)

// A KeyCommand is one step of a gossip key rotation. See [Server.RotateKeys].
type KeyCommand struct {
	Kind KeyCommandKind `json:"kind"`
	// Key is the base64-encoded key for KeyInstall, and the key ID for the other kinds.
	Key string `json:"key"`
}

// KeyCommandKind selects the step that a KeyCommand performs.
type KeyCommandKind string

// The steps of a key rotation, in order.
const (
	KeyInstall KeyCommandKind = "install"
	KeyUse     KeyCommandKind = "use"
	KeyRemove  KeyCommandKind = "remove"
)

// JoinRequest is the body of POST /cluster/join. See [Server.Join].
type JoinRequest struct {
	Seed string `json:"seed"`
}

// CommandResult is the response to a successful admin command. Done is a human-readable description
// of the change.
type CommandResult struct {
	Done string `json:"done"`
}

// adminHandler returns the handler of the admin endpoints on the HTTP port.
func (n *node) adminHandler() http.Handler {
	mux := admin.New(admin.Options{
		Metrics: n.config.Metrics, Pprof: n.config.Pprof, Logger: n.log,
		CatchUp: n.catchUp, Save: n.writeSnapshot, Warning: n.warning,
		Ready:  n.checkReady,
		Status: func(ctx context.Context) (any, error) { return n.status(ctx) },
	})
	admin.HandleReport(mux, "/gossip", func(context.Context) ([]GossipMember, error) { return n.gossipMembers(), nil })
	admin.HandleReport(mux, "/cluster/health", n.health)
	admin.HandleCommand(mux, "/cluster/init", func(ctx context.Context, _ struct{}) (CommandResult, error) {
		result, err := n.joiner.initCluster(ctx)
		return CommandResult{result}, err
	})
	admin.HandleCommand(mux, "/cluster/join", func(ctx context.Context, req JoinRequest) (CommandResult, error) {
		setAuditDetails(ctx, AuditDetails{Node: req.Seed})
		result, err := n.joinSeed(ctx, req.Seed)
		return CommandResult{result}, err
	})
	admin.HandleCommand(mux, "/cluster/order", func(ctx context.Context, req ClusterCommand) (CommandResult, error) {
		setAuditDetails(ctx, AuditDetails{Action: string(req.Kind), Node: req.Node, Force: req.Force})
		result, err := n.execute(ctx, req)
		return CommandResult{result}, err
	})
	admin.HandleNotice(mux, admin.PathAttempted, n.recordBackupAttempt)
	admin.HandleNotice(mux, admin.PathStored, n.recordBackup)
	admin.HandleCommand(mux, "/cluster/end-wait", n.serveEndWait)
	admin.HandleCommand(mux, "/keyring", func(ctx context.Context, req KeyCommand) (CommandResult, error) {
		setAuditDetails(ctx, AuditDetails{Action: string(req.Kind)}) // the key is a secret, so omit it
		return CommandResult{"keyring updated on all nodes"}, n.rotateKeys(ctx, req)
	})
	// Diagnostics change no state, but they use POST because they put load on the disk and on
	// peers.
	admin.HandleCommand(mux, "/doctor",
		func(ctx context.Context, _ struct{}) (*Diagnostics, error) { return n.diagnose(ctx) })
	return mux
}
