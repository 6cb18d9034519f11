package raft_test

import (
	"testing"

	"github.com/lockd/lockd/raft/rafttest"
)

// TestScripts runs the scenarios in testdata. Each script starts with a comment that states the
// rule under test. Many of them reproduce bugs from other Raft implementations or from earlier
// designs of this one.
func TestScripts(t *testing.T) {
	rafttest.RunScripts(t, "testdata")
}
