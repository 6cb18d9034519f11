package wire

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Outcome is what the log decided about a command. A repeat of the command has the same, but for ahead and behind.
type Outcome struct {
	Code     Code             // see the codes below 100
	Token    uint64           // of the hold
	Floor    uint64           // lowest token held at the last grant; of several names the highest floor. A gate rejects lower tokens
	Deadline time.Duration    // of a lease: its end, in cluster time
	Ahead    uint64           // Queued: waiters before this one, in the longest of its queues. Held: waiters of the first name
	Behind   uint64           // Granted: waiters behind it, in all its queues
	Previous locktypes.Ending // Granted: how the hold before ended; of several names the worst
	Slot     uint32           `optional:"true"`           // Granted: number of its slot, from 1; of several the lowest. 0: it has none, or the cluster numbers none yet
	Cycle    []Waits          `wire:"64" optional:"true"` // Deadlock: the first ones who wait for each other
}

// Reply answers a command, Open to TakeLease, and Watch.
type Reply struct {
	ID      uint64        // of the request
	Index   uint64        // log index at which it took effect; of a repeat: that of the first. For Open: the index of the life
	Clock   time.Duration // cluster time
	Outcome Outcome       // what was decided
}

// Type returns [TypeReply].
func (*Reply) Type() Type { return TypeReply }

// Failure answers a request that the log did not decide.
type Failure struct {
	ID    uint64        // of the request
	Code  Code          // see the codes from 100 on
	Known bool          // true: it had no effect and will have none. False: nobody knows; repeat it under the same seq
	Wait  time.Duration // repeat it no sooner than this
	Text  string        `wire:"1024"` // the same for people, and what may help
}

// Type returns [TypeFailure].
func (*Failure) Type() Type { return TypeFailure }

// TruncateText shortens text to fit the Text field of a [Failure] or [Goodbye], and makes it valid
// UTF-8.
func TruncateText(text string) string {
	const maxLen = 512
	if len(text) <= maxLen {
		return strings.ToValidUTF8(text, "?")
	}
	return strings.ToValidUTF8(text[:maxLen], "")
}
