// Package lockdtest runs a real lockd node inside a test, so that code which takes locks can be
// tested without a server or a mock.
//
//	func TestJobStopsWhenLockIsLost(t *testing.T) {
//		c, node := lockdtest.Start(t)
//		go node.Lose("orders") // waits until the job holds the lock
//		if left, _ := Settle(t.Context(), c, 100); left == 0 {
//			t.Error("the job settled all orders without its lock")
//		}
//	}
//
// Every call of [Start] creates a new cluster of one node, so tests can run in parallel and use the
// same lock names. The node keeps its data in memory, opens no default port and ignores the LOCKD_
// and OTEL_ environment variables. Its log is printed only if the test fails.
//
// # Fake time
//
// To test TTLs, timeouts and schedules without waiting, call Start inside a [testing/synctest]
// bubble. The node and its clients then use the bubble's clock. [Start] and [Node.Lose] advance
// that clock slightly. An hour of fake time costs about a second of CPU time, because the node's
// timers keep running.
//
// # Code that creates its own client
//
// [Node.Config] returns a configuration for [client.New]. [Node.Endpoint] returns an address for
// subprocesses and for code that calls [client.ConfigFromEnv]. All of these clients count as the
// code under test.
//
// Start does not change the environment. Unless the test sets LOCKD_ENDPOINTS to [Node.Endpoint],
// ConfigFromEnv still reaches the developer's own node.
package lockdtest
