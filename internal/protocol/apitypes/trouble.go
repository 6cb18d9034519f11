package apitypes

import (
	"context"
	"errors"
	"net/http"

	client "github.com/lockd/lockd/client/go"
)

// What an error means to a script: the exit codes of the program. 69, 75 and 77 are those of sysexits.h.
const (
	ExitFailure     = 1
	ExitUsage       = 2
	ExitUnavailable = 69
	ExitNotAcquired = 75
	ExitLost        = 76
	ExitDenied      = 77
)

// Trouble is an error that a client tells, with what it means to programs and people.
type Trouble struct {
	Exit   int    // code of the program
	Status int    // of HTTP
	Code   string // a word for programs
	Cause  string // how it comes to that, for docs/troubleshooting.md
	Remedy string // what to do next
	Err    error
}

// AddIdentity is the remedy for a client that is not authenticated.
const AddIdentity = "add --credential-file, or --cert and --key"

// Troubles are all of them. The first whose error fits counts.
var Troubles = []Trouble{
	{ExitNotAcquired, http.StatusConflict, "not-acquired", "Somebody else held it for as long as `--try` or `--wait` let the command wait.", "see who holds it: lockd show NAME", client.ErrNotAcquired},
	{
		ExitDenied, http.StatusUnauthorized, "unauthenticated", "The cluster wants clients to identify themselves.",
		AddIdentity, client.ErrUnauthenticated,
	},
	{ExitDenied, http.StatusForbidden, "forbidden", "The cluster does not allow you this.", "ask whoever runs the cluster", client.ErrForbidden},
	{ExitFailure, http.StatusNotFound, "not-found", "It does not exist, or does not exist any more.", "lockd ls lists the locks in use, lockd session list the sessions", client.ErrNotFound},
	{ExitFailure, http.StatusNotFound, "no-leader", "No candidate runs, or the leader has just ended.", "see who stands for election: lockd show NAME", client.ErrNoLeader},
	{ExitFailure, http.StatusConflict, "wrong-kind", "While anybody uses a name, it stays a plain lock or keeps its number of slots.", "see what it is in use as: lockd show NAME", client.ErrWrongKind},
	{ExitFailure, http.StatusGone, "not-held", "It was released, taken over, or its time has run out.", "see who holds it now: lockd show NAME", client.ErrNotHeld},
	{ExitUnavailable, http.StatusNotImplemented, "unsupported", "The nodes are of an earlier release than this program.", "see which: lockd status -o json; then upgrade them", client.ErrUnsupported},
	{ExitUnavailable, http.StatusServiceUnavailable, "version", "This program and the nodes are of releases that are too far apart.", "compare them: lockd version, lockd status -o json; then upgrade the older one", client.ErrVersion},
	{ExitUnavailable, http.StatusInsufficientStorage, "disk-full", "A node has less than `min_free` of free disk. Releases and reads go on.", "free space on the nodes' disks", client.ErrDiskFull},
	{
		ExitUnavailable, http.StatusInsufficientStorage, "state-full", "Locks, sessions and waits take all or nearly all of `max_state`. Releases, renewals and reads go on.",
		"see who holds so much: lockd status NODE, lockd ls; or raise --max-state on every node", client.ErrStateFull,
	},
	{ExitUnavailable, http.StatusServiceUnavailable, "overloaded", "Requests come faster than they can be answered, or a [limit](limits.md) is reached.", "try again later; on a node, lockd doctor says what is short", client.ErrOverloaded},
	{ExitUsage, http.StatusBadRequest, "invalid", "A name, value or time breaks a [limit](limits.md); the message says which.", "", client.ErrInvalid},
	{ExitUnavailable, http.StatusServiceUnavailable, "unavailable", "No endpoint could be used within `--timeout`.", "see what the nodes say: lockd status", client.ErrUnavailable},
	{ExitUnavailable, http.StatusGatewayTimeout, "timeout", "`--timeout` is over.", "see what the nodes say: lockd status", context.DeadlineExceeded},
	{ExitFailure, http.StatusConflict, "deadlock", "Two commands each waited for a lock that the other one had.", "take locks in the same order everywhere, or all at once: lockd lock --all", client.ErrDeadlock},
	{ExitLost, http.StatusGone, "broken", "Somebody has [broken](stuck-lock.md) the hold; the message says who, and why. The command was stopped.", "ask whoever did it; then run it again", client.ErrBroken},
	{
		ExitLost, http.StatusGone, "lost", "The cluster did not confirm the hold in time. The command was stopped.",
		"look at lockd status, and at what stopped or starved this machine; then run it again", client.ErrLockLost,
	},
}

// TroubleOf returns what an error means.
func TroubleOf(err error) Trouble {
	for _, t := range Troubles {
		if errors.Is(err, t.Err) {
			return t
		}
	}
	return Trouble{Exit: ExitFailure, Status: http.StatusInternalServerError, Code: "failure"}
}
