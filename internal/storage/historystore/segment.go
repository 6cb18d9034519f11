package historystore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

const (
	maxSegmentBytes = 4 << 20
	// maxReadBytes bounds the memory for reading a file. No valid segment is larger.
	maxReadBytes = maxSegmentBytes + 4*maxQueueBytes
	// blockBytes is the unit in which a file system is assumed to allocate space.
	blockBytes = 4096

	clockPrefix = "clock"
	fileSuffix  = ".hist"
)

// String returns the prefix of the tier's file names.
func (t tier) String() string { return [...]string{"notable", "quiet", "busy"}[t] }

func fileName(prefix string, seq uint64) string {
	return fmt.Sprintf("%s-%010d%s", prefix, seq, fileSuffix)
}

// parseFileName is the inverse of fileName.
func parseFileName(name string) (prefix string, seq uint64, ok bool) {
	prefix, number, _ := strings.Cut(strings.TrimSuffix(name, fileSuffix), "-")
	seq, err := strconv.ParseUint(number, 10, 63)
	return prefix, seq, err == nil && name == fileName(prefix, seq)
}

// copyName returns the file name of a segment whose records come from another node. The name has
// the time of the newest record in Unix seconds, because the modification time does not show the
// age of the records. Version 0.3.0 ignores these names, and must not resume from such a file.
func copyName(t tier, seq uint64, newest time.Time) string {
	return fmt.Sprintf("%s-%010d-%d%s", t, seq, newest.Unix(), fileSuffix)
}

// parseCopy returns the segment and the sequence number of a file that copyName has named.
func parseCopy(f FileInfo) (seg segment, seq uint64, ok bool) {
	for t := range numTiers {
		var newest int64
		_, err := fmt.Sscanf(f.Name, t.String()+"-%d-%d"+fileSuffix, &seq, &newest)
		f.Modified = time.Unix(newest, 0)
		if err == nil && f.Name == copyName(t, seq, f.Modified) {
			return segment{FileInfo: f, tier: t, isCopy: true}, seq, true
		}
	}
	return segment{}, 0, false
}

// insertCopy adds a copied segment to a list, before the first segment with newer records.
func insertCopy(segments []segment, seg segment) []segment {
	i := slices.IndexFunc(segments, func(other segment) bool { return other.Modified.After(seg.Modified) })
	if i < 0 {
		i = len(segments)
	}
	return slices.Insert(segments, i, seg)
}

// segment describes a file of one tier.
type segment struct {
	FileInfo
	tier    tier
	index   *segmentIndex // nil until the file has been read; never modified
	corrupt bool          // corruption has been reported
	isCopy  bool          // the records come from another node; Modified is the time of the newest
	// hasFileTime is true until the first read replaces Modified with a time from the contents.
	hasFileTime bool
}

// segmentIndex lets a query skip a segment or parts of it.
type segmentIndex struct {
	blocks   blockIndex
	coverage []span
	// extents holds the earliest start and the latest end of the records of each kind. An element
	// is zero if there are no such records.
	extents       [numKinds]span
	ends          span // from the earliest to the latest end of a record
	tokens        span // from the lowest to the highest token of a hold
	hasForgotten  bool // a hold ended as locktable.Forgotten
	hasUnfinished bool // a hold failed or was interrupted
}

// extent returns the smallest period that includes the coverage and the end of every record.
func (x *segmentIndex) extent() span {
	extent := x.ends
	for _, s := range x.coverage {
		extent = extent.hull(s)
	}
	return extent
}

// with returns an index that also describes frames. The receiver may be nil. It shares memory with
// the result, so it must not be extended a second time.
func (x *segmentIndex) with(frames []frame) *segmentIndex {
	next := new(segmentIndex)
	if x != nil {
		*next = *x
		next.coverage = slices.Clone(x.coverage)
	}
	var r rawRecord
	for _, f := range frames {
		next.blocks.addFrame(&f)
		for d := (decoder{data: f.payload}); d.next(&r); {
			next.blocks.addRecord(&r)
			next.extents[r.kind] = next.extents[r.kind].hull(span{from: r.began, to: r.ended})
			next.ends = next.ends.hull(span{from: r.ended, to: r.ended})
			if r.kind == Hold {
				token := int64(r.token())
				next.tokens = next.tokens.hull(span{from: token, to: token})
				next.hasForgotten = next.hasForgotten || r.endReason == locktable.Forgotten
				next.hasUnfinished = next.hasUnfinished || r.outcome().Unfinished()
			}
		}
		next.coverage = append(next.coverage, f.span)
	}
	next.coverage = slices.Clone(union(next.coverage)) // releases the unused capacity
	return next
}

func diskUsage(segments []segment) (total int64) {
	for i := range segments {
		total += (segments[i].Size + blockBytes - 1) / blockBytes * blockBytes
	}
	return total
}

// readSegment returns the valid frames of a segment. It updates the segment's index, and logs the
// first failure to read it.
func (s *Store) readSegment(seg segment) []frame {
	data, err := s.opts.FS.Read(seg.Name, 0, min(seg.Size, maxReadBytes))
	frames, intact := decodeFrames(data)
	intact = intact && err == nil && int64(len(data)) == seg.Size
	if intact && seg.index != nil {
		return frames
	}
	var index *segmentIndex
	if err == nil || errors.Is(err, fs.ErrNotExist) { // other errors may be temporary
		index = index.with(frames)
	}
	if s.updateSegment(seg, index, intact) {
		s.opts.Logger.Warn("history file is corrupt or unreadable; its period is reported as a gap",
			slog.String("file", seg.Name), slog.Any("error", err))
	}
	return frames
}

// updateSegment stores the result of reading seg, and reports whether it is newly found corrupt.
func (s *Store) updateSegment(seg segment, index *segmentIndex, intact bool) (isNewlyCorrupt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.segments[seg.tier], func(other segment) bool { return other.Name == seg.Name })
	if i < 0 {
		return false // evicted in the meantime
	}
	current := &s.segments[seg.tier][i]
	if current.Size == seg.Size {
		current.index = index
		dropOldBlocks(s.segments[seg.tier])
	}
	if current.hasFileTime {
		current.Modified, current.hasFileTime = index.lastWrite(current.Modified), false
	}
	if intact || current.corrupt {
		return false
	}
	current.corrupt = true
	s.errors++
	return true
}

// snapshotLocked returns a copy of the segment lists.
func (s *Store) snapshotLocked() (segments [numTiers][]segment) {
	for t := range numTiers {
		segments[t] = slices.Clone(s.segments[t])
	}
	return segments
}

// isExpired reports whether all records of the segment are older than the retention period.
func (seg *segment) isExpired(now time.Time, retention time.Duration) bool {
	return now.Sub(seg.Modified) > retention
}
