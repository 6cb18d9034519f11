// Package checker records what the clients of a cluster observed and what its nodes applied, and
// verifies that the two are consistent with lockd's guarantees.
//
// # Recording
//
// Each workload process has a [Recorder], which writes one line when an operation starts and
// another when it ends. Each line is a single write, so killing the process loses no completed
// record. An operation without an end line has an unknown outcome.
//
//	r := checker.NewRecorder(file, "worker-3")
//	c, err := client.New(client.Config{Endpoints: endpoints, Dial: r.Dial(dial)})
//	p := r.Begin(checker.Operation{Kind: checker.Acquire, Keys: []string{"a"}, Mode: checker.Exclusive})
//	l, err := c.Lock(ctx, "a")
//	p.Granted(l, err)
//
// [Recorder.Dial] additionally records the protocol frames that the process exchanges with the
// cluster. The frames contain details that the client API hides: the log index, session and
// sequence number of each request, and the send time of each keepalive.
//
// Each node has an [EntryRecorder], installed as lockd.Config.Applied, which records every applied
// entry and the resulting state hash. The file that it writes is the node's [AppliedLog].
//
// All timestamps are CLOCK_MONOTONIC nanoseconds, read directly from the kernel by [Now]. All
// processes must therefore run on the same machine. Tests that skew the Go runtime's clock do not
// affect the timestamps.
//
// # Checking
//
// [Check] verifies linearizability without a search. The applied logs provide the order of all
// commands, and replaying them through internal/test/model provides the expected responses. The
// model shares only command and reply types with internal/locktable. Check compares every response
// that a client received with the model, and verifies that the log order is consistent with real
// time. If both hold, the log is a valid linearization.
//
// Check also verifies several guarantees independently of the model: token order, mutual exclusion
// of validity intervals, fencing, queue order, a single outcome per request, and expiry times. In
// addition, it passes short single-lock histories to the Porcupine linearizability checker, which
// uses neither the log nor the model. An inconclusive search counts as a violation, and so does a
// run with too little activity.
//
// The model has no pools. Check compares the functions of shards with the log's grants, and
// verifies their validity intervals, the order of their tokens and their counts.
//
// All checks except the Porcupine search take O(n log n) time.
package checker
