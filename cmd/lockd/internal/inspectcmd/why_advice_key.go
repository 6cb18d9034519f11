package inspectcmd

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// adviseOnKey is like advise, for a key. It returns the flags of the suggested break, or "".
//
// The client of a key has no session and receives no notifications, so only its renewals show that
// it is alive. Many Redis clients never renew.
func adviseOnKey(e client.Explanation, job jobRow, h client.Holder) (advice, breakFlags string) {
	const (
		ifFinished = "If you have verified that the client has finished, free the lock now:"
		breakNow   = "--now --reason 'client gone'"
	)
	holder, expiresIn := "The holder is a "+apitypes.KeyNoun(h), textvalue.ApproxDuration(h.Left)
	isKubernetes := h.Origin.Program == apitypes.KubernetesProgram
	// A client that renews its key does so before half of the TTL has passed.
	isRenewing := h.Liveness.KeepAliveAge <= h.Liveness.ExpiresIn && (isKubernetes || !apitypes.NeverRenewed(h))
	switch {
	case h.Broken != nil && apitypes.NeverExpires(h):
		return "A break is pending, but the client is not notified, and its key does not expire. " +
			ifFinished, breakNow
	case h.Broken != nil:
		return "A break is pending. The client is not notified, but its renewals fail. " +
			"The hold ends when the client releases it or it expires. " + ifFinished, breakNow
	case apitypes.NeverExpires(h):
		return holder + " without an expiry. It lasts until its client deletes it, even if that client has " +
			"crashed. " + ifFinished, breakNow
	case h.Restored:
		return holder + " from before a restore. It cannot be renewed, and expires in " + expiresIn + ". " +
			ifFinished, breakNow
	case !isRenewing && h.Left > maxTolerableWait:
		return holder + " that expires in " + expiresIn + " unless its client renews it. It outlives the " +
			"client's connection, so the client may have crashed. " + ifFinished, breakNow
	case !isRenewing:
		return holder + ". No action is needed: it expires in " + expiresIn + " unless its client renews it.", ""
	case isKubernetes:
		return holder + " that its leader is renewing. A leader keeps its Lease for as long as it runs. " +
			"To force a new election, run:", "--reason 'new election'"
	case apitypes.UnusuallyLong(e, h), job.isHung(h):
		return holder + " that its client is renewing, but it has lasted much longer than usual, so the " +
			"client may be hung. Check the client, and if it is hung, stop its renewals:", "--reason 'client is hung'"
	}
	return holder + " that its client is renewing. Wait, or contact the person who runs the client.", ""
}
