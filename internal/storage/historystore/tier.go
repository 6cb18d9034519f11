package historystore

import (
	"hash/maphash"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// tier identifies a class of records. The package documentation describes the tiers.
type tier int

const (
	notable tier = iota
	quiet
	busy
	numTiers
)

// LongHold is the duration of a hold, or of the wait for it, from which it is never summarized.
const LongHold = 10 * time.Second

// isNotable reports whether all holds with this end reason are in the notable tier.
func isNotable(reason locktable.EndReason) bool {
	return reason == locktable.Expired || reason == locktable.Broken || reason == locktable.Forgotten
}

// Hourly limits of the quiet tier.
const (
	maxQuietPerFamily = 4
	// maxQuietPerFolder bounds a flood of names that have no recognizable pattern.
	maxQuietPerFolder = 1024
)

// quietFilter selects the holds of the quiet tier. It counts in fixed tables, so a hash collision
// can send a hold to the busy tier instead.
type quietFilter struct {
	seed     maphash.Seed
	hour     int64
	families [1 << 16]uint8
	folders  [1 << 12]uint16
}

// admit reports whether a hold that ended at the given time belongs in the quiet tier. Failures
// are counted separately, so that the successes of a job do not displace them.
func (f *quietFilter) admit(name string, isFailure bool, ended time.Time) bool {
	if hour := ended.Unix() / 3600; hour != f.hour {
		*f = quietFilter{seed: maphash.MakeSeed(), hour: hour}
	}
	var scratch [128]byte
	family := appendFamily(scratch[:0], name)
	if isFailure {
		family = append(family, 0) // a name cannot contain this byte
	}
	inFamily := &f.families[maphash.Bytes(f.seed, family)%uint64(len(f.families))]
	if *inFamily == maxQuietPerFamily {
		return false
	}
	folder := name[:strings.LastIndexAny(name, "/:")+1]
	inFolder := &f.folders[maphash.Bytes(f.seed, appendFamily(scratch[:0], folder))%uint64(len(f.folders))]
	if *inFolder == maxQuietPerFolder {
		return false
	}
	*inFamily++
	*inFolder++
	return true
}

// appendFamily appends name without the words that look like IDs: those that contain a digit or
// consist of hexadecimal digits. For example, "orders/17" and "orders/beef" become "orders/".
func appendFamily(b []byte, name string) []byte {
	start := 0
	hasDigit := false
	isHex := true
	for i := 0; i <= len(name); i++ {
		if i < len(name) {
			if c := name[i]; '0' <= c && c <= '9' {
				hasDigit = true
				continue
			} else if lower := c | 0x20; 'a' <= lower && lower <= 'z' {
				isHex = isHex && lower <= 'f'
				continue
			}
		}
		if hasDigit || isHex {
			start = i
		}
		b = append(b, name[start:min(i+1, len(name))]...)
		start = i + 1
		hasDigit = false
		isHex = true
	}
	return b
}
