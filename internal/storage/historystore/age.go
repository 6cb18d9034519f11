package historystore

import (
	"time"
)

// lastWrite returns the time at which the contents of a segment end. Copying a directory changes
// the modification times, so fileTime applies only if nothing was readable. x may be nil.
func (x *segmentIndex) lastWrite(fileTime time.Time) time.Time {
	if x == nil || x.extent().to == 0 {
		return fileTime
	}
	return time.Unix(0, x.extent().to)
}

// dateOldest reads the oldest segment of each tier, if its age is known only from its file.
func (s *Store) dateOldest() {
	var undated []segment
	s.mu.Lock()
	for _, segments := range s.segments {
		if len(segments) > 0 && segments[0].hasFileTime {
			undated = append(undated, segments[0])
		}
	}
	s.mu.Unlock()
	for _, seg := range undated {
		s.readSegment(seg)
	}
}
