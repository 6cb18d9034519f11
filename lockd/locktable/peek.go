package locktable

import "github.com/lockd/lockd/session"

// IsGracefulBreak reports whether data is an encoded [Break] without Now. For any other kind of
// command it reads only the header, so the leader can call it for every proposal.
func IsGracefulBreak(data []byte) bool {
	if len(data) < bodyOffset {
		return false
	}
	k := kind(data[1])
	if k == kindWithAccount {
		c := session.NewCursor(data[bodyOffset:])
		c.Bytes(MaxAccountLen)
		for range 3 { // Skip the quotas. See appendAccount.
			c.Uint64()
		}
		k = kind(c.Byte())
	}
	if k != kindBreak {
		return false
	}
	cmd, _ := Decode(data) // nil if data is malformed
	b, ok := cmd.(*Break)
	return ok && !b.Now
}
