package apitypes

import client "github.com/lockd/lockd/client/go"

// ReadOptions returns the client options of a read that reports liveness. A stale read does not
// request liveness, so that it never waits for the leader.
func ReadOptions(stale bool) []client.ReadOption {
	if stale {
		return []client.ReadOption{client.Stale()}
	}
	return []client.ReadOption{client.WithLiveness()}
}

// StaleOptions is like [ReadOptions], for a read that does not report liveness.
func StaleOptions(stale bool) []client.ReadOption {
	if stale {
		return []client.ReadOption{client.Stale()}
	}
	return nil
}
