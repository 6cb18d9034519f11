package session

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// recordVersion is the first byte of an encoded session record.
const recordVersion = 1

// AppendRecord appends the encoded session record to b. The opening index is the record's key and
// is not included.
func (s *Session[H]) AppendRecord(b []byte) []byte {
	b = append(b, recordVersion)
	b = append(b, s.params.Life.ID[:]...)
	b = AppendDuration(b, s.params.TTL)
	b = AppendDuration(b, s.params.Grace)
	b = AppendBytes(b, s.metadata)
	end := s.end
	if s.endedByEndAll {
		end = End{}
	}
	b = append(b, end.How)
	b = binary.AppendUvarint(b, end.Index)
	b = AppendDuration(b, end.Clock)
	b = binary.AppendUvarint(b, s.window.acked)
	b = binary.AppendUvarint(b, uint64(len(s.window.results)))
	for i := range s.window.results {
		stored := &s.window.results[i]
		b = binary.AppendUvarint(b, stored.seq-s.window.acked)
		b = AppendBytes(b, stored.result.Bytes())
	}
	return b
}

// RecordSize returns an upper bound on the size of the session's record in bytes.
func (s *Session[H]) RecordSize() int {
	return 96 + len(s.metadata) + len(s.window.results)*(MaxResult+4)
}

// LoadRecord decodes the record of the session with the given opening index and adds the session to
// the table. Call LoadDone after the last record.
func (t *Table[H]) LoadRecord(index uint64, record []byte) (*Session[H], error) {
	c := NewCursor(record)
	if v := c.Byte(); v != recordVersion && !c.Failed() {
		return nil, fmt.Errorf("session %d: unknown record version %d", index, v)
	}
	s := &Session[H]{}
	s.params.Life.Index = index
	c.Fixed(s.params.Life.ID[:])
	s.params.TTL, s.params.Grace = c.Duration(), c.Duration()
	s.metadata = slices.Clone(c.Bytes(MaxMetadata))
	s.end = End{How: c.Byte(), Index: c.Uint64(), Clock: c.Duration()}
	s.window.acked = c.Uint64()
	lastOffset := uint64(0)
	for range c.Uint(MaxWindow) {
		offset := c.Uint(MaxWindow)
		if c.Failed() || offset <= lastOffset {
			break
		}
		lastOffset = offset
		result := storedResult{s.window.acked + offset, NewResult(c.Bytes(MaxResult))}
		s.window.results = append(s.window.results, result)
	}
	if err := c.Close(); err != nil {
		return nil, fmt.Errorf("session %d: decode record: %w", index, err)
	}
	return s, t.insert(s)
}

func (t *Table[H]) insert(s *Session[H]) error {
	ref := s.params.Life
	if t.byIndex[ref.Index] != nil {
		return fmt.Errorf("session %d: duplicate record", ref.Index)
	}
	if s.Alive() && ref.Index < t.endAll.Index {
		s.end, s.endedByEndAll = t.endAll, true
	}
	if !s.Alive() {
		t.ended = append(t.ended, s)
	} else if t.live[ref.ID] != nil {
		return fmt.Errorf("session %d: ID is in use by live session %d", ref.Index, t.live[ref.ID].params.Life.Index)
	} else {
		t.live[ref.ID] = s
	}
	t.byIndex[ref.Index] = s
	return nil
}

// At returns the live or ended session with the given opening index, or nil. Other records refer to
// their session by this index.
func (t *Table[H]) At(index uint64) *Session[H] { return t.byIndex[index] }

// LoadDone completes loading by sorting the ended sessions in the order in which they ended.
func (t *Table[H]) LoadDone() { t.sortEnded() }

// LoadEndAll restores the effect of [Table.EndAll] on the sessions opened before end.Index. Call it
// before loading any record.
func (t *Table[H]) LoadEndAll(end End) { t.endAll = end }
