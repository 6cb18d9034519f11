package redis

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

const (
	// digestMarker precedes the hexadecimal digest at the end of a shortened name.
	digestMarker = "~lockd-sha256:"
	// digestSuffixLen is the length of the marker and the digest.
	digestSuffixLen = len(digestMarker) + 2*sha256.Size

	errReservedKey rejection = "ERR lockd reserves keys that end with '" + digestMarker + "' and 64 more bytes"
)

// lockName returns the name of the lock for a key in the selected database. An invalid key yields
// an invalid name.
//
// If the database prefix makes a name too long, a digest of the key replaces its end. The start
// remains, so access rules still match. All gateways of a cluster must compute the same name.
func (x *execution) lockName(key string) string {
	if x.db == 0 || key == "" {
		return key
	}
	name := "db" + strconv.Itoa(x.db) + "/" + key
	if len(name) <= locktypes.MaxNameLen || locktypes.ValidateName(key) != nil {
		return name
	}
	start := locktypes.FitText(name, locktypes.MaxNameLen-digestSuffixLen)
	return fmt.Sprintf("%s%s%x", start, digestMarker, sha256.Sum256([]byte(key)))
}

// isReservedKey reports whether key ends like a shortened name, and so could select the lock of a
// longer key.
func isReservedKey(key string) bool {
	return len(key) > digestSuffixLen && strings.HasPrefix(key[len(key)-digestSuffixLen:], digestMarker)
}
