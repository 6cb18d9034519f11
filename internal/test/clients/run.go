//go:build unix

package clients

import (
	"sync"
	"testing"
)

type scenario struct {
	name  string
	nodes int
	run   func(*fixture)
}

// scenarios lists the slowest scenarios first.
var scenarios = []scenario{
	{"watch fails over from an unresponsive node", 3, watchFailsOver},
	{"expired certificate", 0, expiredCertificate},
	{"minimum hold without a response", 1, minHoldWithoutResponse},
	{"session outlives its TTL", 1, sessionOutlivesTTL},
	{"lost lease keeps its lock-delay", 1, lostLeaseKeepsLockDelay},
	{"lost lock keeps its lock-delay", 1, lostLockKeepsLockDelay},
	{"burst", 1, burstIsServed},
	{"callers wait in order", 1, callersWaitInOrder},
	{"deadline ends nested work", 1, deadlineEndsNestedWork},
	{"deadline ends a nested wait", 1, deadlineEndsNestedWait},
	{"unanswered request is not busy", 1, unansweredRequestIsNotBusy},
	{"embargo is not busy", 1, embargoIsNotBusy},
	{"detached task queues", 1, detachedTaskQueues},
	{"time limit ends hung work", 1, timeLimitEndsHungWork},
	{"time limit is a watchdog", 1, leaderWatchdog},
	{"time limit stops the work first", 1, timeLimitStopsWorkFirst},
	{"standby survives a session loss", 1, standbySurvivesSessionLoss},
	{"standby survives a failover", 3, standbySurvivesFailover},
	{"standby survives a disconnect", 1, standbySurvivesDisconnect},
	{"success outlives its session", 1, successOutlivesSession},
	{"lost run is no success", 1, lostRunIsNoSuccess},
	{"timeout covers every phase", 1, timeoutCoversEveryPhase},
	{"timeout spares the work", 1, timeoutSparesWork},
	{"unconfirmed release", 1, unconfirmedReleaseIsNoFailure},
	{"shutdown sends keepalives", 1, shutdownSendsKeepAlives},
	{"shutdown times out", 1, shutdownTimesOut},
	{"shutdown lets work finish", 1, shutdownLetsWorkFinish},
	{"shutdown stops a leader", 1, shutdownStopsLeader},
	{"close keeps the lock of a block", 1, closeKeepsLockOfBlock},
	{"close keeps the lock of a handle", 1, closeKeepsLockOfHandle},
	{"proxy restart after a shutdown", 1, proxyRestartAfterShutdown},
	{"exit after close frees locks", 1, exitAfterCloseFreesLocks},
	{"exit frees locks", 1, exitFreesLocks},
	{"unconfirmed exit", 1, unconfirmedExit},
	{"blocked logger", 1, blockedLogger},
	{"blocked callbacks", 1, blockedCallbacks},
	{"blocked exporter", 1, blockedExporter},
	{"blocked certificate file", 1, blockedCertificateFile},
	{"blocked resolver", 1, blockedResolver},
	{"loss is signaled", 1, lossIsSignaled},
	{"late confirmation", 1, delayedKeepAliveResponse},
	{"stopped process", 1, stoppedProcess},
	{"dropped responses", 3, droppedResponses},
	{"slow commands", 1, slowCommands},
	{"throttled", 1, throttled},
	{"unresponsive connection", 3, unresponsiveConnection},
	{"two isolated nodes", 3, twoIsolatedNodes},
	{"killed nodes", 3, killedNodes},
	{"lease expires", 1, leaseExpires},
	{"lease granted to a lost session", 1, leaseGrantedToLostSession},
	{"background release of a re-entered hold", 1, reenteredHoldIsReleasedInOrder},
	{"grants behind a background release", 1, grantsBehindBackgroundRelease},
	{"requests follow a background release", 1, requestsFollowBackgroundRelease},
	{"close waits for a background release", 1, closeWaitsForBackgroundRelease},
	{"background release is delivered", 1, backgroundReleaseIsDelivered},
	{"preferred node", 3, preferredNode},
	{"paused clock", 1, pausedClock},
	{"replaced cluster", 1, replacedCluster},
	{"disconnect before response", 1, disconnectBeforeResponse},
	{"interrupted responses", 1, interruptedResponses},
	{"late rejection", 1, lateRejection},
	{"missed grant", 1, missedGrant},
	{"cancelled waits", 1, cancelledWaits},
	{"cancelled grants", 1, cancelledGrants},
	{"item leased to a lost session", 1, itemLeasedToLostSession},
	{"shards survive a session loss", 1, shardsSurviveSessionLoss},
	{"failed shard moves", 1, failedShardMoves},
	{"shards move", 1, shardsMove},
	{"move overtakes its grant", 1, moveOvertakesGrant},
	{"any item", 1, poolGrantsAnyItem},
	{"exclusive", 1, exclusive},
	{"error names the holder", 1, errorNamesHolder},
	{"shared", 1, shared},
	{"slots", 1, slots},
	{"semaphore sizes differ", 1, semaphoreSizesDiffer},
	{"callers hold together", 1, callersHoldTogether},
	{"request for its own lock", 1, requestForOwnLockFails},
	{"election options", 1, electionOptions},
	{"multiple names", 1, multipleNames},
	{"many locks", 1, manyLocks},
	{"close", 1, closeEndsSession},
	{"break", 1, brokenHolds},
	{"lease", 1, leaseOutlivesClient},
	{"election", 1, election},
	{"leader reads omit candidates", 1, leaderReadsOmitCandidates},
	{"watch has no gaps", 1, watchHasNoGaps},
	{"watch resyncs", 1, watchResyncs},
	{"watch resumes during a resync", 1, watchResumesDuringResync},
	{"siblings exclude each other", 1, siblingsExcludeEachOther},
	{"ancestors are reentered", 1, reentersAncestors},
	{"ended ancestor", 1, endedAncestorIsNotReentered},
	{"wait ends with its parent", 1, waitEndsWithParent},
	{"revocations before grants", 1, revocationsBeforeGrants},
	{"revocation flood", 1, revocationStoreOverflow},
	{"broken while disconnected", 1, brokenWhileDisconnected},
	{"slots broken before the grant", 1, slotsBrokenBeforeGrant},
	{"wrapper reports the end", 1, withLockReportsLoss},
	{"lease ends before the request", 1, leaseEndsBeforeRequest},
	{"renewal during the end of a lease", 1, renewalDuringLeaseEnd},
	{"credentials", 0, credentials},
	{"plaintext credential", 0, plaintextCredential},
	{"advertised address gets no credential", 0, advertisedAddressGetsNoCredential},
	{"missing TLS settings", 0, missingTLSSettings},
	{"identity and program", 1, identityAndProgram},
	{"invalid identity", 1, invalidIdentity},
	{"origin of another client", 0, originOfOtherClient},
	{"liveness", 1, livenessIsOptIn},
	{"details of a break", 0, breakDetails},
	{"details of a lease break", 0, leaseBreakDetails},
	{"renewed certificate", 0, renewedCertificate},
	{"renewed credential", 0, renewedCredential},
	{"minimum hold", 1, minHold},
	{"period succeeds once", 1, periodSucceedsOnce},
	{"attempts are limited", 1, attemptsAreLimited},
	{"miss names the holder", 1, missNamesHolder},
	{"every cause of a miss", 1, everyCauseIsMissed},
	{"schedules are validated", 1, invalidSchedules},
	{"job is retried", 1, failedJobIsRetried},
	{"single attempt is not hidden", 1, singleAttemptIsNotHidden},
	{"job interval", 1, expectedInterval},
	{"job options are validated", 1, invalidJobOptions},
	{"wrapper reports the outcome", 1, wrapperReportsOutcome},
	{"stopped work skips the lock-delay", 1, stoppedWorkSkipsLockDelay},
	{"callback election", 1, callbackElection},
	{"explicit outcome", 1, explicitOutcome},
	{"abandoned session is interrupted", 1, abandonedSessionIsInterrupted},
	{"waits are recorded", 1, waitsAreRecorded},
	{"finished job does not lead", 1, finishedJobDoesNotLead},
	{"break another hold", 1, breakOtherHold},
	{"nominate", 1, nominate},
	{"hand over", 1, handOver},
	{"prepare for a handover", 1, prepareForHandover},
	{"election priorities", 1, electionPriorities},
	{"yield", 1, yieldToHigherPriority},
	{"waiters", 1, readWaiters},
	{"list", 1, listLocks},
	{"lease of several names", 1, leaseOfSeveralNames},
	{"lease value", 1, leaseValue},
	{"floor of a lease by reference", 1, leaseFloorByReference},
	{"short lease", 1, shortLease},
	{"short lease with a late response", 1, shortLeaseWithLateResponse},
	{"delayed release", 1, delayedRelease},
	{"delayed release without a response", 1, delayedReleaseWithoutResponse},
}

// maxConcurrentScenarios limits how many scenarios run concurrently. Scenarios spend most of their
// time waiting, so t.Parallel's limit of one per CPU would be too low.
const maxConcurrentScenarios = 10

// Run runs each scenario as a subtest and returns when all have finished. The command starts a
// driver, which inherits the test's working directory and environment. The calling package does not
// need a TestMain.
func Run(t *testing.T, command ...string) {
	t.Helper()
	var wg sync.WaitGroup
	sem := make(chan struct{}, maxConcurrentScenarios)
	for _, scenario := range scenarios {
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			t.Run(scenario.name, func(t *testing.T) {
				fx := &fixture{T: t, command: command}
				// A scenario with zero nodes starts its own cluster.
				if scenario.nodes > 0 {
					fx.startCluster(scenario.nodes, "")
				}
				scenario.run(fx)
			})
		})
	}
	wg.Wait()
}
