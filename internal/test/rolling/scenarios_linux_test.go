package rolling

import (
	"path/filepath"
	"strings"
	"syscall"

	"github.com/lockd/lockd/client/go"
)

// scenarios lists the command sequences that TestCLIScenarios and TestReleasedCLI run.
var scenarios = []scenario{
	{name: "usage", run: usageScenario},
	{name: "lock", run: lockScenario},
	{name: "modes", run: modesScenario},
	{name: "signals", run: signalsScenario},
	{name: "loss", run: lossScenario, mostlyIdle: true},
	{name: "elect", run: electScenario},
	{name: "lease", run: leaseScenario},
	{name: "node", run: nodeScenario, mostlyIdle: true},
	{name: "membership", run: membershipScenario, mostlyIdle: true},
	{name: "follow-up", run: backgroundJobScenario},
	{name: "parent", run: parentSignalScenario},
	{name: "queues", run: queuesScenario},
	{name: "break", run: breakScenario},
	{name: "watch", run: watchScenario},
	{name: "scripts", run: scriptsScenario},
	{name: "access", run: accessScenario},
	{name: "lease-updates", run: leaseUpdatesScenario},
	{name: "gateway", run: gatewayScenario},
	{name: "certificates", run: certificatesScenario},
	{name: "embargo", run: embargoScenario, mostlyIdle: true},
	{name: "outcomes", run: outcomesScenario},
	{name: "jobs", run: jobsScenario},
	{name: "tls-check", run: tlsCheckScenario},
}

// usageScenario covers help texts, invalid arguments and unreachable servers.
func usageScenario(s *shell) {
	s.serveInMemory()
	s.writeFile("not-executable", "")
	s.recordExitCodes(
		"lockd help", "lockd help lock", "lockd lock --help", "lockd unknown", "lockd ls --unknown", "lockd ls -o xml",
		"lockd completion bash", "lockd completion zsh", "lockd completion fish", "lockd completion unknown",
		"lockd lock", "lockd lock a b -- true", "lockd lock a --", "lockd lock a -c true -- true",
		"lockd lock a --shared --slots 2 -- true", "lockd lock a --slots 0 -- true", "lockd lock a -n -w 1s -- true",
		"lockd lock a -E 256 -- true", "lockd lock a --ttl 1ms -- true", "lockd lock a --wait soon -- true",
		"lockd lock a --stop-time 1h -- true", `lockd lock "" -- true`,
		"lockd lock a -- ./missing", "lockd lock a -- ./not-executable",
		"lockd elect", "lockd show", "lockd leader", "lockd check-token a", "lockd check-token a x",
		"lockd session show x", "lockd lease acquire", "lockd lease renew x", "lockd lease acquire a --ttl 1000h",
		"lockd serve --check-config --data-dir data", "lockd serve --check-config --log-level loud --dev",
		"lockd serve --config missing.yaml --check-config",
		"lockd -e $CLOSED --timeout 100ms lock a -- true", "lockd -e $CLOSED --timeout 100ms ls",
		"lockd -e $CLOSED --timeout 100ms status", "lockd --timeout 100ms cluster status --http $CLOSED",
	)
	s.run("lockd version -o json", "version", "go", "commit", "formats")
}

// lockScenario covers "lockd lock" and the commands that inspect locks and sessions.
func lockScenario(s *shell) {
	s.serveInMemory()
	s.run("lockd show job -o json")
	s.run("lockd ls -o json")
	s.run("lockd lock job -c 'echo out; exit 3'")
	s.run(`lockd lock job -- printf '%s|' 'a b' --try -- ''`)
	s.run(`sh -c 'echo in | lockd lock job -- cat'`)

	first := s.hold("env -u LOCKD_ENDPOINTS lockd -e $NODE lock job --ttl 10m --grace 5m --value hello")
	s.run("lockd check-token job $TOKEN")
	s.run("lockd check-token job $TOKEN -o json")
	s.run("lockd check-token job $((TOKEN - 1)) -o json")
	s.run("lockd session list -o json")
	s.run(`sh -c 'lockd ls | tail -n +2 | tr -s " " | cut -d " " -f 1-5'`)
	s.recordExitCodes(
		"lockd session show $SESSION", "lockd session show 0123456789abcdef0123456789abcdef",
		"lockd show job", "lockd ls", "lockd session list", "lockd status",
	)
	s.run("lockd lock job --try -- echo ran")
	s.run("lockd lock job -n -E 0 -- echo ran")
	s.run("lockd lock job --wait 50ms -E 9 -- echo ran")
	s.run("lockd lock job --slots 2 -n -- echo ran")

	second := s.start(`lockd lock job --wait 1h --value next -c "$HOLD"`)
	s.awaitWaiters("job", 1)
	s.run("lockd show job -o json")
	s.run("lockd ls j -o json")
	s.run("env LOCKD_OUTPUT=json lockd ls other --stale")
	first.finish()
	second.awaitGrant()
	s.run("lockd show job --stale -o json")
	s.setVariable("HOLDER", s.sessionOf("job", s.variable("TOKEN")))
	s.run("lockd session show $HOLDER -o json")
	second.finish()
	s.run("lockd check-token job $TOKEN")
	s.run("lockd session list -o json")
}

// modesScenario covers shared locks, semaphores, multi-lock requests and nested locks.
func modesScenario(s *shell) {
	s.serveInMemory()
	holds := []*process{
		s.hold("lockd lock config --shared"), s.hold("lockd lock config --shared"),
		s.hold("lockd lock gpu --slots 2"), s.hold("lockd lock gpu --slots 2"),
		s.hold("lockd lock --all b a"), s.hold(`lockd lock 'ü ber/x' --value "$(printf '\377')"`),
	}
	s.run("lockd ls -o json")
	for _, name := range []string{"config", "gpu", "a", "'ü ber/x'"} {
		s.run("lockd show -o json " + name)
	}
	s.recordExitCodes(
		"lockd lock config -n -- true", "lockd lock gpu --slots 2 -n -- true", "lockd lock gpu -n -- true",
		"lockd lock --all a c -n -- true", "lockd lock outer -- lockd lock outer -n -- true",
		"lockd lock outer -- lockd lock outer -w 50ms -- true",
		"lockd lock outer --shared -- lockd lock outer --shared -- true",
	)
	holds = append(holds, s.hold("lockd lock outer -- lockd lock inner"))
	for _, p := range holds {
		p.finish()
	}
	s.run("lockd ls -o json")
	s.run("lockd bench --clients 1 --time 200ms -o json",
		"pairs", "pairs_per_second", "p50_ms", "p90_ms", "p99_ms", "p999_ms", "max_ms")
}

// signalsScenario covers the signals that holders and waiters receive.
func signalsScenario(s *shell) {
	s.serveInMemory()
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGUSR1} {
		p := s.start(`lockd lock job -c 'trap "exit 11" TERM; trap "exit 12" INT; trap "exit 13" HUP; ` +
			`trap "exit 14" USR1; echo ready; while :; do sleep 0.05; done'`)
		p.readLine()
		p.stop(sig)
	}
	s.hold("lockd lock job").stop(syscall.SIGTERM)
	s.recordExitCodes(`lockd lock job -c 'kill -KILL $$'`)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		holder := s.start("lockd lock job --ttl 10m -o json")
		holder.recordObject()
		waiter := s.start("lockd lock job -- true")
		s.awaitWaiters("job", 1)
		waiter.stop(sig)
		s.run("lockd show job -o json")
		holder.stop(sig)
	}
	holder := s.start("lockd lock job")
	for range 3 {
		holder.recordLine()
	}
	holder.stop(syscall.SIGTERM)
	s.run("lockd ls -o json")
}

// lossScenario covers two ways to lose a lock: the holder is killed, or the node restarts without
// its state.
func lossScenario(s *shell) {
	s.serveInMemory()
	killedHolder := s.start("lockd lock delayed --ttl 10m --grace 3s --lock-delay 1m")
	killedHolder.readLine()
	killedHolder.stop(syscall.SIGKILL)
	s.awaitLock("delayed", "is in its lock-delay", func(l client.LockInfo) bool {
		return len(l.Holders) == 1 && l.Holders[0].Ended != client.EndUnknown
	})
	s.run("lockd show delayed -o json", "left_ms")
	s.recordExitCodes("lockd lock delayed -n -- true")

	holders := []*process{s.hold("lockd lock job"), s.hold("lockd elect leader --once"), s.start("lockd lock plain")}
	holders[2].readLine()
	s.machines[0].Kill()
	s.serveInMemory()
	for _, p := range holders {
		p.wait()
	}
}

// electScenario covers leader elections.
func electScenario(s *shell) {
	s.serveInMemory()
	s.run("lockd leader scheduler")
	s.run("lockd elect scheduler -c 'exit 4'")
	first := s.hold("lockd elect scheduler --value one:80 --ttl 10m")
	s.run("lockd leader scheduler")
	s.run("lockd leader scheduler -o json")
	s.recordExitCodes("lockd elect scheduler --try -- true", "lockd elect scheduler -w 50ms -E 9 -- true")
	second := s.start("lockd elect scheduler --ttl 10m -o json")
	s.awaitWaiters("scheduler", 1)
	first.finish()
	second.recordObject()
	s.run("lockd leader scheduler --stale")
	s.run("lockd show scheduler -o json")
	second.stop(syscall.SIGTERM)
	s.hold("lockd elect scheduler --once").stop(syscall.SIGTERM)
	s.run("lockd leader scheduler -o json")
}

// leaseScenario covers acquiring, renewing, taking over and releasing leases.
func leaseScenario(s *shell) {
	s.serveInMemory()
	s.setVariable("OLD", s.run("lockd lease acquire backup --ttl 2h --value v"))
	s.run("lockd lease show $OLD -o json")
	s.run("lockd lease acquire backup --try")
	s.run("lockd lease acquire backup --wait 50ms -E 9")
	s.recordExitCodes("lockd lock backup -n -- true", "lockd lease renew $OLD", "lockd lease show $OLD")
	s.run("lockd lease renew $OLD --ttl 3h -o json")
	s.setVariable("NEW", s.run("lockd lease take $OLD --ttl 4h"))
	s.run("lockd show backup -o json")
	s.recordExitCodes("lockd lease renew $OLD", "lockd lease show $OLD", "lockd lease release $OLD")
	s.run("lockd lease release $NEW")
	s.recordExitCodes("lockd lease release $NEW", "lockd lease take $NEW")
	s.run("lockd lease acquire gpu --slots 2 -o json")
	s.setVariable("SHARED", s.run("lockd lease acquire config --shared"))
	s.run("lockd lease take $SHARED -o json")
	s.run("lockd ls -o json")
}

// leaseUpdatesScenario covers changing the value of a lease, and releasing a lease with a delay.
func leaseUpdatesScenario(s *shell) {
	s.serveInMemory()
	s.setVariable("LEASE", s.run("lockd lease acquire backup --ttl 2h --value first"))
	s.run("lockd lease set-value $LEASE --value second -o json")
	s.run("lockd show backup -o json")
	s.run("lockd lease release $LEASE --after 1h -o json")
	s.run("lockd show backup -o json")
	s.recordExitCodes(
		"lockd lease set-value $LEASE --value third", "lockd lease set-value $LEASE",
		"lockd lease acquire backup --try",
	)
	s.run("lockd history --prefix back --since 1h -o json")
}

// outcomesScenario covers the outcomes that holders report to the next holder and to the history.
func outcomesScenario(s *shell) {
	s.serveInMemory()
	s.recordExitCodes("lockd lock job -c 'exit 3'")
	s.run("lockd lock job -c 'echo $LOCKD_PREVIOUS_OUTCOME $LOCKD_PREVIOUS_EXIT_CODE'")
	s.setVariable("LEASE", s.run("lockd lease acquire backup --ttl 2h"))
	s.recordExitCodes("lockd lease release $LEASE --outcome done")
	s.run("lockd lease release $LEASE --outcome failed --exit-code 4 --message full -o json")
	s.run("lockd history --outcome failed -o json")
	s.run("lockd history --latest -o json")
}

// jobsScenario covers the options of scheduled jobs, and the job table.
func jobsScenario(s *shell) {
	s.serveInMemory()
	const job = "lockd lock report --expect-every 24h --at-least 10m --at-most 1h --retry-failed --wait 1m"
	s.recordExitCodes(job+" -c 'exit 3'", job+" -- true", job+" -E 9 -- true")
	s.run("lockd jobs -o json")
	s.recordExitCodes("lockd jobs forget report", "lockd jobs forget unknown")
	s.run("lockd jobs -o json")
}

// backgroundJobScenario runs a job that holds a lock and starts a second job in the background,
// which requests the same lock. The first job exits once the second job is queued or has failed.
func backgroundJobScenario(s *shell) {
	s.serveInMemory()
	first := s.start(`lockd lock job -c '(lockd lock job -- true; echo $? >result) >/dev/null 2>&1 & ` +
		`read line; exit 0'`)
	s.retryUntilSuccess(`test -s result || lockd show job -o json | grep -q waited_ms`)
	first.finish()
	s.retryUntilSuccess("test -s result")
	s.run("cat result")
}

// parentSignalScenario runs a command that sends SIGTERM to its parent, the lockd process. lockd
// must forward the signal to the command.
func parentSignalScenario(s *shell) {
	s.serveInMemory()
	s.recordExitCodes(
		`lockd lock job -c 'kill -TERM $PPID; exec sleep 20'`, `lockd elect job -c 'kill -TERM $PPID; exec sleep 20'`,
	)
}

// queuesScenario covers priorities, slot limits and the commands that explain a queue.
func queuesScenario(s *shell) {
	s.serveInMemory()
	s.run("lockd why job -o json")
	holder := s.hold("lockd lock job")
	lowPriority := s.start(`lockd lock job --value low -c "$HOLD"`)
	s.awaitWaiters("job", 1)
	highPriority := s.start(`lockd lock job --value high --priority 9 -c "$HOLD"`)
	s.awaitWaiters("job", 2)
	s.run("lockd show job -o json")
	s.run("lockd why job -o json")
	s.run("lockd ls --holder : -o json")
	s.run("lockd ls --older-than 1h -o json")
	s.run("lockd top --once -o json")
	holder.finish()
	highPriority.awaitGrant().finish()
	lowPriority.awaitGrant().finish()
	s.run("lockd history job -o json")

	twoSlots := s.hold("lockd lock gpu --slots 3 --take 2")
	oneSlot := s.hold("lockd lock gpu --slots 3")
	s.run("lockd slots gpu 5 -o json")
	s.run("lockd show gpu -o json")
	s.recordExitCodes("lockd slots gpu reset", "lockd slots gpu x", "lockd lock gpu --priority 101 -- true")
	twoSlots.finish()
	oneSlot.finish()
	s.recordExitCodes(
		"lockd history unused --at 02:00", "lockd lock self -- lockd lock self -- true",
		"lockd lock self -c 'lockd lock self -- true; exit $?'",
	)
}

// breakScenario covers "lockd break", which forces a holder to give up its lock.
func breakScenario(s *shell) {
	s.serveInMemory()
	s.recordExitCodes("lockd break job", "lockd break")
	for _, line := range []string{"lockd lock job", "lockd elect job --once"} {
		holder := s.hold(line)
		s.recordExitCodes("lockd break job --token 1")
		s.run("lockd break job --reason stuck --grace 10m -o json")
		holder.wait()
	}
	holder := s.hold("lockd lock job")
	s.run("lockd break job --now --token $TOKEN -o json")
	holder.wait()
	nextHolder := s.start("lockd lock job --ttl 10m -o json")
	nextHolder.recordObject()
	nextHolder.stop(syscall.SIGTERM)
	s.run("lockd history job -o json")
}

// watchScenario covers the event streams of "lockd watch" and "lockd leader --follow".
func watchScenario(s *shell) {
	s.serveInMemory()
	holder := s.hold("lockd elect job --value one")
	events := s.start("lockd watch job --current -o json")
	command := s.start(`lockd watch --prefix j --current -- sh -c 'for v in "" _NAME _TOKEN _IDENTITY _SESSION ` +
		`_HOW _REASON _VALUE _TIME _REVISION; do printenv LOCKD_EVENT$v; done | tr "\n" ,; ` +
		`echo $LOCKD_EVENT_HOST:${LOCKD_EVENT_PID?}'`)
	leaders := s.start("lockd leader job --follow")
	leaders.recordLine()
	for range 3 { // The watch starts with three events: "resync", "granted" and "current".
		events.recordObject()
		command.recordLine()
	}
	holder.finish()
	events.recordObject()
	command.recordLine()
	leaders.recordLine()
	events.stop(syscall.SIGINT)
	// Use SIGKILL, because the exit code after SIGTERM depends on whether the child command is
	// still running.
	command.stop(syscall.SIGKILL)
	leaders.stop(syscall.SIGTERM)
	s.recordExitCodes("lockd watch job --after x")
}

// scriptsScenario covers the options and commands that are meant for shell scripts.
func scriptsScenario(s *shell) {
	s.serveInMemory()
	s.run(`sh -c 'token=$(lockd lock job --for $$) && lockd check-token job $token'`)
	s.run("lockd lock job -w 1m -- echo released")
	s.run(`lockd lock job --until-last -c '(sleep 0.1; lockd check-token job $LOCKD_TOKEN) &'`)
	s.run(`lockd lock mail --at-least 10m -c 'echo $LOCKD_LOCK; lockd check-token mail $LOCKD_TOKEN; exit 3'`)
	s.recordExitCodes(
		"lockd lock mail --at-least 10m -n -- true", "lockd lock mail --at-least 1ms -- true",
		"lockd lock job --for 1 -- true", "lockd man pages", "test -s pages/lockd-lock.1",
		"lockd health", "lockd health --ready", "lockd health --http $CLOSED --timeout 100ms",
	)
}

// accessScenario covers credentials, permissions and quotas.
func accessScenario(s *shell) {
	s.writeFile("billing.credential", "a credential for the test of released commands\n")
	hash := strings.TrimSpace(s.run("lockd access credential billing.credential"))
	s.writeFile("access.yaml", "identities:\n  billing:\n    credentials: ["+hash+"]\n"+
		"    may: [{ hold: billing/ }]\n    at_most: { holds: 1 }\n")
	s.serveInMemory("--access-file", filepath.Join(s.dir, "access.yaml"))
	s.run("lockd access check --access-file access.yaml billing hold billing/a -o json")
	s.run("lockd access check --access-file access.yaml billing break billing/a -o json")
	s.recordExitCodes("lockd lock billing/a -- true", "lockd ls")
	s.setVariable("LOCKD_CREDENTIAL_FILE", "billing.credential")
	holder := s.hold("lockd lock billing/a")
	s.run("lockd access usage -o json", "connections", "requests_per_second")
	s.recordExitCodes("lockd lock other -- true", "lockd lock billing/b -- true", "lockd break billing/a")
	holder.finish()
}
