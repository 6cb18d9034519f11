package cmdline

import (
	"slices"
	"strings"
)

const releaseAdvice = `a lock is released when the "lockd lock" process that holds it exits
to revoke a lock from its holder, run: lockd break NAME
to release a lease, run: lockd lease release REFERENCE`

// foreignWords lists commands and flags that users know from etcdctl, Consul and flock(1), with
// advice on the equivalent in lockd. The nearest spelling would often mislead: "unlock" is closest
// to "lock".
var foreignWords = []struct {
	command string // path of the command that the word follows; empty for the top level
	words   string // separated by spaces
	advice  string
}{
	{"", "unlock release free revoke del delete rm remove destroy kill force-unlock force-release", releaseAdvice},
	{"lock", "-u --unlock --release", releaseAdvice},
	{"session", "destroy delete rm kill close revoke", "a session ends when its client exits or its TTL expires\n" +
		"to revoke a lock from its holder, run: lockd break NAME"},
	{"lease", "revoke unlock delete rm", "to release a lease, run: lockd lease release REFERENCE\n" +
		"without the reference, run: lockd break NAME"},
	{"", "resign", `a leader resigns when its "lockd elect" process exits` + "\n" +
		"to remove a leader, run: lockd break NAME"},
	{"", "acquire run exec flock trylock try-lock", "to run a command under a lock, run: lockd lock NAME -- COMMAND\n" +
		"to hold a lock without a process, run: lockd lease acquire NAME"},
	{"", "campaign", "to join an election, run: lockd elect NAME -- COMMAND"},
	{"", "get info inspect describe", "to list the holders and waiters of a lock, run: lockd show NAME"},
	{"", "member members", "to list the nodes, run: lockd cluster members"},
	{"", "endpoint", "to check the nodes, run: lockd status"},
	{"", "agent server start", "to start a node, run: lockd serve"},
	{"lease", "grant create", "to acquire a lease, run: lockd lease acquire NAME"},
	{"lease", "keep-alive keepalive", "to extend a lease, run: lockd lease renew REFERENCE"},
	{"lease", "timetolive", "to see when a lease expires, run: lockd lease show REFERENCE"},
	{"lease", "list ls", "to list the locks in use, including leases, run: lockd ls"},
	{"session", "info", "to inspect a session, run: lockd session show ID"},
	{"lock", "-x --exclusive", "locks are exclusive by default, so omit this flag"},
	{"lock", "-s", "to acquire a shared lock, use --shared"},
	{"lock", "--nb --nonblock --nonblocking", "to fail if the lock is not available, use --try"},
	{"history", "--failed --failures", "to list unfinished runs, use --outcome failed,interrupted"},
}

// explainUnknown returns a message suffix for an unknown command or flag. The suffix is advice if
// the word is known from another tool, and suggestion otherwise.
func (line *Line) explainUnknown(word, suggestion string) string {
	command := strings.Join(line.Path(), " ")
	for _, f := range foreignWords {
		if f.command == command && slices.Contains(strings.Fields(f.words), strings.ToLower(word)) {
			return "\n" + f.advice
		}
	}
	return suggestion
}
