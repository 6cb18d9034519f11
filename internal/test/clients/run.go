//go:build unix

package clients

import (
	"sync"
	"testing"
)

// The scenarios that wait longest come first.
var scenarios = []struct {
	name  string
	nodes int
	run   func(*scene)
}{
	{"watch leaves a silent node", 3, watchLeavesSilentNode},
	{"session outlives its TTL", 1, sessionOutlivesTTL},
	{"loss is signalled", 1, lossIsSignalled},
	{"late confirmation", 1, lateConfirmation},
	{"stopped process", 1, stoppedProcess},
	{"dropped answers", 1, droppedAnswers},
	{"silent connection", 3, silentConnection},
	{"killed nodes", 3, killedNodes},
	{"lease expires", 1, leaseExpires},
	{"clock stood still", 1, clockStoodStill},
	{"replaced cluster", 1, replacedCluster},
	{"cut answers", 1, cutAnswers},
	{"interrupted answers", 1, interruptedAnswers},
	{"missed grant", 1, missedGrant},
	{"cancelled waits", 1, cancelledWaits},
	{"cancelled grants", 1, cancelledGrants},
	{"exclusive", 1, exclusive},
	{"shared", 1, shared},
	{"slots", 1, slots},
	{"several names", 1, severalNames},
	{"many locks", 1, manyLocks},
	{"close", 1, closeEndsSession},
	{"break", 1, brokenHolds},
	{"lease", 1, leaseOutlivesClient},
	{"election", 1, election},
	{"watch has no gaps", 1, watchHasNoGaps},
	{"watch resyncs", 1, watchResyncs},
	{"watch resumes within the state", 1, watchResumesWithinState},
	{"ignored options", 1, ignoredOptions},
	{"siblings take turns", 1, siblingsTakeTurns},
	{"ancestors are reentered", 1, reentersAncestors},
	{"ended ancestor", 1, endedAncestorIsNotReentered},
	{"revocations before grants", 1, revocationsBeforeGrants},
	{"revocation flood", 1, revocationFlood},
	{"broken while disconnected", 1, brokenWhileDisconnected},
	{"wrapper reports the end", 1, wrapperReportsEnd},
	{"lease ends before the request", 1, leaseEndsBeforeRequest},
	{"renewal during the end of a lease", 1, renewalDuringLeaseEnd},
	{"credentials", 0, credentials},
}

// maxRunning is how many scenarios run at once. They mostly wait, so the limit of t.Parallel, one for each CPU, would be too low.
const maxRunning = 10

// Run runs every scenario as a subtest against the driver that the command starts, in the directory and the environment of the test.
// It returns when all have ended. The package needs no TestMain.
func Run(t *testing.T, command ...string) {
	t.Helper()
	var all sync.WaitGroup
	running := make(chan struct{}, maxRunning)
	for _, scenario := range scenarios {
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			t.Run(scenario.name, func(t *testing.T) {
				s := &scene{T: t, command: command}
				if scenario.nodes > 0 { // else the scenario starts its own
					s.startCluster(scenario.nodes, "")
				}
				scenario.run(s)
			})
		})
	}
	all.Wait()
}
