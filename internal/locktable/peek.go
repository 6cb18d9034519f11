package locktable

import (
	"slices"

	"github.com/lockd/lockd/session"
)

// IsGracefulBreak reports whether data is an encoded [Break] without Now. For any other kind of
// command it reads only the header, so the leader can call it for every proposal.
func IsGracefulBreak(data []byte) bool {
	b, ok := decodeKind(data, kindBreak).(*Break)
	return ok && !b.Now
}

// DecodeGuarded returns the command in data if it is an [UpdateKeys] with a guard, and otherwise
// nil. Like [IsGracefulBreak], it reads only the header of any other command.
func DecodeGuarded(data []byte) *UpdateKeys {
	cmd, _ := decodeKind(data, kindGuardedKeys).(*UpdateKeys)
	return cmd
}

// IsAcquisition reports whether cmd only starts or cancels an attempt to obtain a new hold. No
// holder depends on such a command, so an overloaded node may delay it.
func IsAcquisition(cmd Command) bool {
	switch cmd := cmd.(type) {
	case *Open, *Acquire, *Cancel:
		return true
	case *UpdateKeys:
		changesHold := func(u KeyUpdate) bool { return u.InUse && u.Action != KeyCheck }
		return cmd.HasPut() && !slices.ContainsFunc(cmd.Keys, changesHold)
	}
	return false
}

func isRelease(cmd Command) bool {
	switch cmd := cmd.(type) {
	case *Close, *Release, *ReleaseLease:
		return true
	case *UpdateKeys:
		return slices.ContainsFunc(cmd.Keys, func(u KeyUpdate) bool { return u.Action == KeyDelete })
	}
	return false
}

// decodeKind returns the command in data, or nil if it is malformed or of another kind.
func decodeKind(data []byte, want kind) Command {
	if len(data) < bodyOffset {
		return nil
	}
	k, c := kind(data[1]), session.NewCursor(data[bodyOffset:])
	if k == kindWithAccount {
		c.Bytes(maxAccountLen)
		for range 3 { // Skip the quotas. See appendAccount.
			c.Uint64()
		}
		k = kind(c.Byte())
	}
	if k == kindWithOptions {
		skipOptions(&c)
		k = kind(c.Byte())
	}
	if k != want {
		return nil
	}
	cmd, _ := Decode(data)
	return cmd
}
