package locktable

import "github.com/lockd/lockd/session"

// IsBreak reports whether data is an encoded [Break]. It reads only the header and does not
// allocate, so the leader can call it for every proposal.
func IsBreak(data []byte) bool {
	if len(data) < bodyAt {
		return false
	}
	k := kind(data[1])
	if k == kindFor {
		c := session.NewCursor(data[bodyAt:])
		c.Bytes(AccountMax)
		for range 3 { // the quotas, see appendAccount
			c.Uint64()
		}
		k = kind(c.Byte())
	}
	return k == kindBreak
}
