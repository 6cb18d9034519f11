package historystore

import (
	"cmp"
	"slices"
	"time"
)

const (
	maxSamples      = 20   // durations per lock
	maxSampledLocks = 8192 // locks with durations
	evictionSample  = 8    // locks considered for eviction
)

// samples holds the durations of the most recent holds of each lock, ordered by token.
type samples map[string][]sample

type sample struct {
	token  uint64
	worked time.Duration // without the time for which the hold was retained, if that is known
}

func sampleOf(r *Record) sample { return sample{r.Token, cmp.Or(r.Worked, r.Ended.Sub(r.Began))} }

// wants reports whether add would keep the hold r of tier t.
func (m samples) wants(r *rawRecord, t tier) bool {
	list, known := m[string(r.name)]
	if !known {
		return t != busy
	}
	return len(list) < maxSamples || r.token() > list[0].token
}

// add records a hold of tier t. Holds of the busy tier do not add locks, so that a flood of names
// cannot evict a lock that is rarely used. A hold without a duration, such as a run that could not
// start, is not a sample.
func (m samples) add(name string, t tier, s sample) {
	list, known := m[name]
	if s.worked == 0 || (!known && t == busy) {
		return
	}
	if !known && len(m) == maxSampledLocks {
		m.evict()
	}
	i, _ := slices.BinarySearchFunc(list, s, func(a, b sample) int { return cmp.Compare(a.token, b.token) })
	switch {
	case len(list) < maxSamples:
		m[name] = slices.Insert(list, i, s)
	case i > 0:
		copy(list, list[1:i])
		list[i-1] = s
	}
}

// evict removes the lock with the fewest holds among a few arbitrary locks.
func (m samples) evict() {
	victim := ""
	fewest := maxSamples + 1
	seen := 0
	for name, list := range m {
		if len(list) < fewest {
			victim, fewest = name, len(list)
		}
		seen++
		if seen == evictionSample {
			break
		}
	}
	delete(m, victim)
}

// RecentDurations returns the durations of the most recent individually recorded holds of a lock,
// including holds from before the node started. A duration ends when the holder stopped, even if
// the hold was then retained. It performs no I/O.
func (s *Store) RecentDurations(name string) (durations []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sample := range s.recorder.samples[name] {
		durations = append(durations, sample.worked)
	}
	return durations
}

// loadSamples reads the segments of earlier runs, to index them and to collect hold durations.
func (s *Store) loadSamples(segments [numTiers][]segment) {
	for t := range numTiers {
		if t == busy { // start with the newest, so that most older records need not be decoded
			slices.Reverse(segments[t])
		}
		for _, seg := range segments[t] {
			if s.isClosing() {
				return
			}
			frames := s.readSegment(seg)
			for _, f := range frames {
				s.addSamples(t, f.payload)
			}
		}
	}
}

// addSamples collects the hold durations in a frame. It locks mu for one record at a time, so that
// Apply is not delayed.
func (s *Store) addSamples(t tier, payload []byte) {
	var r rawRecord
	for d := (decoder{data: payload}); d.next(&r); {
		if r.kind == Hold && r.flags&flagEstimated == 0 {
			s.mu.Lock()
			if s.recorder.samples.wants(&r, t) {
				if hold, isValid := r.decode(); isValid {
					s.recorder.samples.add(hold.Name, t, sampleOf(hold))
				}
			}
			s.mu.Unlock()
		}
	}
}
