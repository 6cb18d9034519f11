package cmdline

import (
	"slices"
	"strings"
)

const releaseAdvice = `a lock is released when the "lockd lock" process that holds it exits
to revoke a lock from its holder, run: lockd break NAME
to release a lease, run: lockd lease release REFERENCE`

// anyCommand selects all commands in foreignWords.
const anyCommand = "*"

// foreignWords lists commands and flags that users know from tools such as etcdctl, Consul and
// flock(1), or from another lockd command, with advice on the equivalent. The nearest spelling
// would often mislead: "unlock" is closest to "lock". The first matching entry applies.
var foreignWords = []struct {
	commands string // comma-separated paths of the commands that the word follows; empty for the top level
	words    string // separated by spaces
	advice   string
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
	{"", "list", "to list the locks in use, run: lockd ls"},
	{"", "campaign", "to join an election, run: lockd elect NAME -- COMMAND"},
	{"", "get info inspect describe", "to list the holders and waiters of a lock, run: lockd show NAME"},
	{"", "member members", "to list the nodes, run: lockd cluster members"},
	{"", "endpoint", "to check the nodes, run: lockd status"},
	{"", "agent server start", "to start a node, run: lockd serve"},
	{"", "backup", "to back up the cluster, run: lockd snapshot save FILE"},
	{"", "restore", "to restore a backup, run: lockd snapshot restore FILE"},
	{"lease", "grant create", "to acquire a lease, run: lockd lease acquire NAME"},
	{"lease", "keep-alive keepalive", "to extend a lease, run: lockd lease renew REFERENCE"},
	{"lease", "timetolive", "to see when a lease expires, run: lockd lease show REFERENCE"},
	{"lease", "list ls", "to list the locks in use, including leases, run: lockd ls"},
	{"session", "ls", "to list the sessions, run: lockd session list"},
	{"session", "info", "to inspect a session, run: lockd session show ID"},
	{"lock", "-x --exclusive", "locks are exclusive by default, so omit this flag"},
	{"lock", "-s", "to acquire a shared lock, use --shared"},
	{
		"lock,elect,lease acquire", "--nb --nonblock --nonblocking --no-wait --nowait",
		"to fail if the lock is not available, use --try",
	},
	{"break", "-f --force", "without a flag, break stops the holder and then frees the lock\n" +
		"to free it immediately, use --now, which is safe only if resources check fencing tokens"},
	{"history", "--failed --failures", "to list unfinished runs, use --outcome failed,interrupted"},
	{"serve", "--port", "a node has several ports; to set the one for clients, use --listen-client HOST:PORT"},
	{"watch", "--prefix", "to watch a group of locks, run: lockd watch --prefix PREFIX"},
	{anyCommand, "--prefix", "to list a group of locks, run: lockd ls PREFIX"},
	{anyCommand, "--json", "for JSON output, use -o json"},
}

// explainUnknown returns a message suffix for an unknown command or a rejected flag. The suffix is
// advice if the word is in foreignWords, and suggestion otherwise.
func (line *Line) explainUnknown(word, suggestion string) string {
	command := strings.Join(line.Path(), " ")
	for _, f := range foreignWords {
		applies := f.commands == anyCommand || slices.Contains(strings.Split(f.commands, ","), command)
		if applies && slices.Contains(strings.Fields(f.words), strings.ToLower(word)) {
			return "\n" + f.advice
		}
	}
	return suggestion
}
