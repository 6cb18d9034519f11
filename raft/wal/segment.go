package wal

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"strconv"
	"strings"

	"github.com/lockd/lockd/raft"
)

// segment is one file of the log. Its entry index (first and offsets) is guarded by Log.mu,
// although the writer may read it without locking.
type segment struct {
	header
	file         File
	checksumSeed uint32 // initial value of record checksums
	size         int64
	end          int64 // end offset of the durable records

	// first is the index of the first live entry in this segment, and offsets contains the file
	// offset of each live entry. Truncated entries are excluded.
	first   raft.Index
	offsets []uint32

	readers int  // number of Read calls that are using the file
	dropped bool // removed from the log; the last reader closes the file
}

func (s *segment) name() string { return segmentName(s.number) }

// fits reports whether the segment has space for n bytes of records followed by a seal record.
func (s *segment) fits(n int) bool { return s.end+int64(n)+sealBytes <= s.size }

// truncate drops the offsets of all entries whose index is at least from.
func (s *segment) truncate(from raft.Index) {
	if from <= s.first {
		s.offsets = s.offsets[:0]
	} else if n := uint64(from - s.first); n < uint64(len(s.offsets)) {
		s.offsets = s.offsets[:n]
	}
}

// add records the file offset of entry i.
func (s *segment) add(i raft.Index, offset uint32) {
	if len(s.offsets) == 0 {
		s.first = i
	}
	s.offsets = append(s.offsets, offset)
}

// span locates consecutive entries in one segment.
type span struct {
	segment *segment
	first   raft.Index
	offsets []uint32
	bytes   int64 // total length, starting at offsets[0]
}

// span returns the span of entries lo through hi, limited to this segment and to maxBytes. It
// always includes entry lo.
func (s *segment) span(lo, hi raft.Index, maxBytes int) span {
	offsets := s.offsets[lo-s.first:]
	start := int64(offsets[0])
	// If entries were truncated, their bytes may lie between two live entries. They count toward
	// the length of the earlier live entry.
	length := func(k int) int64 {
		if k+1 < len(offsets) {
			return int64(offsets[k+1]) - start
		}
		return s.end - start
	}
	n := int(min(uint64(len(offsets)), uint64(hi-lo)+1))
	n = max(1, sort.Search(n, func(k int) bool { return length(k) > int64(maxBytes) }))
	bytes := length(n - 1)
	if n == 1 {
		bytes = min(bytes, raft.EntryHeaderBytes+raft.MaxDataBytes)
	}
	return span{s, lo, append([]uint32(nil), offsets[:n]...), bytes}
}

// read reads the span's entries into a new buffer and verifies them.
func (sp span) read() ([]raft.Entry, error) {
	buf := make([]byte, sp.bytes)
	start := sp.offsets[0]
	if n, err := sp.segment.file.ReadAt(buf, int64(start)); n < len(buf) {
		return nil, fmt.Errorf("wal: read %s: %w", sp.segment.name(), err)
	}
	entries := make([]raft.Entry, len(sp.offsets))
	for k, offset := range sp.offsets {
		e, _, err := raft.ParseEntry(buf[offset-start:])
		if err == nil && e.Index() != sp.first+raft.Index(k) {
			err = fmt.Errorf("found entry %d, expected entry %d", e.Index(), sp.first+raft.Index(k))
		}
		if err != nil {
			return nil, &CorruptError{sp.segment.name(), int64(offset), err.Error()}
		}
		entries[k] = e
	}
	return entries, nil
}

// openSegment opens a segment file and validates its header.
func openSegment(fs FS, number uint64) (*segment, error) {
	name := segmentName(number)
	f, err := fs.Open(name, false)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	s := &segment{file: f}
	if err := s.readHeader(name, number); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

func (s *segment) readHeader(name string, number uint64) error {
	size, err := s.file.Size()
	if err != nil {
		return fmt.Errorf("stat %s: %w", name, err)
	}
	if size < headerPageBytes || size > maxSegmentBytes {
		return &CorruptError{name, 0, fmt.Sprintf("invalid segment size of %d bytes", size)}
	}
	b := make([]byte, headerPageBytes)
	if _, err := s.file.ReadAt(b, 0); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	n, err := headerLength(b)
	if err != nil || n > size {
		return &CorruptError{name, headerLengthOffset, "invalid segment header length"}
	}
	b = make([]byte, n)
	if _, err := s.file.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", name, err)
	}
	s.header, err = decodeHeader(b)
	switch {
	case errors.Is(err, ErrVersion):
		return fmt.Errorf("%s: %w", name, err)
	case err != nil:
		return &CorruptError{name, 0, err.Error()}
	case s.number != number:
		return &CorruptError{
			name,
			headerNumberOffset,
			fmt.Sprintf("header has segment number %d, which does not match the file name", s.number),
		}
	}
	s.checksumSeed = s.seed()
	s.size = size
	s.end = n
	return nil
}

// replay applies the segment's records to state, through the end of batch upTo. An invalid record
// in that range is reported as corruption.
func (s *segment) replay(state *replayState, upTo uint64) error {
	scan := newScanner(s)
	for batch, complete := s.prevBatch, true; batch < upTo || !complete; {
		offset := scan.offset
		r, err := scan.nextInSequence(batch, complete)
		if err == nil {
			err = state.apply(s, r)
		}
		if recordErr, ok := errors.AsType[recordError](err); ok {
			return &CorruptError{s.name(), offset, string(recordErr)}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
		batch, complete = r.batch, r.endsBatch
	}
	s.end = scan.offset
	return nil
}

// replayState is the state of a log that is being rebuilt from its segments.
type replayState struct {
	logState
	segments []*segment
}

func (state *replayState) apply(s *segment, r record) error {
	switch {
	case r.kind == kindHardState && len(r.payload) == hardStateBytes:
		state.hard = decodeHardState(r.payload)
		return nil
	case r.kind == kindTruncate && len(r.payload) >= boundaryBytes:
		return state.truncateTo(decodeBoundary(r.payload))
	case r.kind == kindEntries:
		return state.applyEntries(s, r)
	}
	return recordError(fmt.Sprintf("invalid record: kind %d with %d bytes of payload", r.kind, len(r.payload)))
}

// truncateTo applies a truncation record. The new end of the log may precede its base, because the
// segment that contained the new last entry may have been compacted after the record was written.
func (state *replayState) truncateTo(end boundary) error {
	if end.Index > state.last {
		return recordError(fmt.Sprintf("truncation to entry %d is past the last entry %d", end.Index, state.last))
	}
	if end.Index < state.base.Index {
		state.reset(end)
	} else {
		state.truncate(end.Index + 1)
	}
	if actual := state.end(); !actual.equal(end) {
		return recordError(fmt.Sprintf("log ends at %+v after truncation, expected %+v", actual, end))
	}
	for _, s := range state.segments {
		s.truncate(end.Index + 1)
	}
	return nil
}

func (state *replayState) applyEntries(s *segment, r record) error {
	for rest := r.payload; len(rest) > 0; {
		e, remaining, err := raft.ParseEntry(rest)
		if errors.Is(err, raft.ErrEntryVersion) {
			return fmt.Errorf("%w: %w", ErrVersion, err) // written by a newer build, so not corrupt
		}
		if err == nil {
			err = state.append(e)
		}
		if err != nil {
			return recordError(err.Error())
		}
		s.add(e.Index(), uint32(r.offset+recordHeaderBytes+int64(len(r.payload)-len(rest))))
		rest = remaining
	}
	return nil
}

// parseSegmentName returns the segment number in a file name and reports whether the name is that
// of a segment.
func parseSegmentName(name string) (uint64, bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 16, 64)
	return number, err == nil && name == segmentName(number)
}
