package rafttest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// RunScripts runs each *.txt script in dir as a subtest named after the file. A script drives one
// real raft.Engine per node, and controls the network, the disks and the clocks. Scripts are
// deterministic. The output of each command is compared with the expected output in the file, which
// `go test -rewrite` updates.
//
// In the commands below, N and M are peer IDs, such as 3, or 3.1 for incarnation 1 of node 3.
//
// Setup:
//
//	cluster voters=1,2,3 [learners=4] [spare=5] [heartbeat=60ms] [stall=2s] [inflight=n]
//	        [inflight-bytes=n] [append-bytes=n] [uncommitted=n] [cache=n] [keep=n] [drop=type]
//	                             create a cluster; spare nodes have an empty disk, and the
//	                             network loses all messages of the type in drop
//
// Requests:
//
//	propose N x [term=2] [own] [n=3] [size=100]
//	                             propose x, or x1 to x3, padded to size; own sets Proposal.Own
//	read N a                     start a read named a
//	reconfigure N voters=1,2 [learners=4] [base=7]
//	                             change the configuration
//	transfer N [to=M]            transfer leadership
//	suspect N peer=M             send N a hint that M has failed
//
// Network, where FILTER is [from=N] [to=M] [type=append] [n=1]:
//
//	deliver FILTER [batch]       deliver messages; batch uses one iteration per receiver
//	drop FILTER                  drop messages
//	duplicate FILTER             duplicate messages
//	hold FILTER                  delay messages until they are released
//	release FILTER               release held messages
//	reverse                      reverse the order of the messages in flight
//	network                      print the messages in flight
//	cut N -> M, cut N -- M       cut a link in one or both directions
//	isolate N                    cut all links of N
//	heal [N -- M]                restore one link or all links
//	settle [all]                 run until the cluster is idle; all prints every event
//
// Disk and state machine, where JOB is disk, apply, snapshots or fetches:
//
//	manual JOB [N …]             complete jobs only on persist, apply, stream or fetch
//	auto JOB [N …]               complete jobs automatically (the default)
//	persist N [full|error]       complete the pending write, or fail it
//	lowdisk N [off]              set or clear the low disk space condition
//	apply N                      complete the pending apply or install job
//	fetch N                      complete the oldest disk read for a peer
//	stream N M [fail|lost|keep]  send a snapshot; lost drops the response; keep saves a copy
//	offer M                      deliver the saved snapshot again
//	checkpoint N                 make the state durable
//	dropstate N                  delete the durable state; N must be down
//	truncate N from=5            delete durable log entries; N must be down
//
// Time and processes:
//
//	tick 100ms                   advance time and fire timers, without delivering messages
//	run 5s [all]                 advance time, fire timers and deliver messages immediately
//	advance 1s [N …]             advance clocks without firing timers, as during a pause
//	wake N                       fire the expired timers of N
//	campaign N                   advance the clock of N until it campaigns
//	elect N                      elect N, and replicate and apply its first entry
//	crash N [written=1]          kill N; written is how many pending writes reached the disk
//	restart N                    restart N from its disk
//	wipe N as=N.1                restart N as a new peer with an empty disk
//
// Inspection:
//
//	status [N …]                 print roles and indexes
//	peers N                      print a leader's replication progress
//	log N                        print the durable log
//	state N                      print the state machine
//
// Regardless of the expected output, a script fails if a term has two leaders, if two nodes apply
// different entries at the same index, or if a node persists two votes in one term.
func RunScripts(t *testing.T, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts in %s: %v", dir, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			w := newScriptWorld()
			datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
				t.Helper()
				out := w.exec(d)
				for _, v := range w.violations {
					t.Errorf("%s: %s", d.Pos, v)
				}
				return out
			})
		})
	}
}

// scriptCommands maps command names to their implementations, which write their output to w.out.
var scriptCommands = map[string]func(w *scriptWorld, a scriptArgs) error{
	"cluster":     (*scriptWorld).cluster,
	"propose":     (*scriptWorld).propose,
	"read":        (*scriptWorld).read,
	"reconfigure": (*scriptWorld).reconfigure,
	"transfer":    (*scriptWorld).transfer,
	"suspect":     (*scriptWorld).suspect,
	"deliver":     (*scriptWorld).deliver,
	"drop":        (*scriptWorld).drop,
	"duplicate":   (*scriptWorld).duplicate,
	"hold":        (*scriptWorld).hold,
	"release":     (*scriptWorld).release,
	"reverse":     (*scriptWorld).reverse,
	"network":     (*scriptWorld).network,
	"cut":         (*scriptWorld).cut,
	"isolate":     (*scriptWorld).isolate,
	"heal":        (*scriptWorld).heal,
	"settle":      (*scriptWorld).settle,
	"manual":      (*scriptWorld).manual,
	"auto":        (*scriptWorld).auto,
	"persist":     (*scriptWorld).persist,
	"lowdisk":     (*scriptWorld).lowDisk,
	"apply":       (*scriptWorld).apply,
	"fetch":       (*scriptWorld).fetch,
	"stream":      (*scriptWorld).stream,
	"offer":       (*scriptWorld).offer,
	"checkpoint":  (*scriptWorld).checkpoint,
	"dropstate":   (*scriptWorld).dropState,
	"truncate":    (*scriptWorld).truncate,
	"tick":        (*scriptWorld).tick,
	"run":         (*scriptWorld).run,
	"advance":     (*scriptWorld).advance,
	"wake":        (*scriptWorld).wake,
	"campaign":    (*scriptWorld).campaign,
	"elect":       (*scriptWorld).elect,
	"crash":       (*scriptWorld).crash,
	"restart":     (*scriptWorld).restart,
	"wipe":        (*scriptWorld).wipe,
	"status":      (*scriptWorld).status,
	"peers":       (*scriptWorld).peers,
	"log":         (*scriptWorld).log,
	"state":       (*scriptWorld).state,
}

// exec runs one command and returns its output.
func (w *scriptWorld) exec(d *datadriven.TestData) string {
	w.out.Reset()
	command, ok := scriptCommands[d.Cmd]
	if !ok {
		return fmt.Sprintf("unknown command %q", d.Cmd)
	}
	w.brief, w.indent = false, ""
	if err := command(w, scriptArgs{d}); err != nil {
		w.printf("error: %v", err)
	}
	if w.out.Len() == 0 {
		return "ok"
	}
	return w.out.String()
}
