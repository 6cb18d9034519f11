package apitypes

import client "github.com/lockd/lockd/client/go"

// The program names with which a gateway identifies the protocol of a key.
const (
	RedisProgram      = "redis"
	KubernetesProgram = "kubernetes"
)

// KeyNoun returns the name that the client of a key uses for it, such as "Redis key".
func KeyNoun(h client.Holder) string {
	switch h.Origin.Program {
	case RedisProgram:
		return "Redis key"
	case KubernetesProgram:
		return "Kubernetes Lease"
	}
	return "gateway key"
}

// NeverExpires reports whether h is a key that lasts until it is deleted or broken.
func NeverExpires(h client.Holder) bool { return h.IsKey && h.KeyDeadline == client.NoExpiry }

// LivenessNeverExpires is like [NeverExpires], but needs only the liveness of the hold.
func LivenessNeverExpires(l client.Liveness) bool {
	return l.State == client.LivenessLease && l.ExpiresIn == 0
}
