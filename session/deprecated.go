package session

import (
	"iter"
	"time"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Answer is the former name of [Response].
//
// Deprecated: Use Response instead.
type Answer = Response

// Life is the former name of [Ref].
//
// Deprecated: Use Ref instead.
type Life = Ref

// Terms is the former name of [Params].
//
// Deprecated: Use Params instead.
type Terms = Params

// Verdict is the former name of [RequestStatus].
//
// Deprecated: Use RequestStatus instead.
type Verdict = RequestStatus

// MetadataMax is the former name of [MaxMetadata].
//
// Deprecated: Use MaxMetadata instead.
const MetadataMax = MaxMetadata

// Repeat is the former name of [Duplicate].
//
// Deprecated: Use Duplicate instead.
const Repeat = Duplicate

// ResultMax is the former name of [MaxResult].
//
// Deprecated: Use MaxResult instead.
const ResultMax = MaxResult

// StallCount is the former name of [MaxCountedInterval].
//
// Deprecated: Use MaxCountedInterval instead.
const StallCount = MaxCountedInterval

// StallMax is the former name of [StallThreshold].
//
// Deprecated: Use StallThreshold instead.
const StallMax = StallThreshold

// TTLMax is the former name of [MaxTTL].
//
// Deprecated: Use MaxTTL instead.
const TTLMax = MaxTTL

// TTLMin is the former name of [MinTTL].
//
// Deprecated: Use MinTTL instead.
const TTLMin = MinTTL

// TooFar is the former name of [OutOfWindow].
//
// Deprecated: Use OutOfWindow instead.
const TooFar = OutOfWindow

// TurnMax is the former name of [MaxLoopInterval].
//
// Deprecated: Use MaxLoopInterval instead.
const TurnMax = MaxLoopInterval

// WindowMax is the former name of [MaxWindow].
//
// Deprecated: Use MaxWindow instead.
const WindowMax = MaxWindow

// AppendLife is the former name of [AppendRef].
//
// Deprecated: Use AppendRef instead.
func AppendLife(b []byte, ref Ref) []byte {
	return AppendRef(b, ref)
}

// Dead is the former name of [Table.OldestEnded].
//
// Deprecated: Use OldestEnded instead.
func (t *Table[H]) Dead() *Session[H] {
	return t.OldestEnded()
}

// Judge is the former name of [Session.CheckSeq].
//
// Deprecated: Use CheckSeq instead.
func (s *Session[H]) Judge(seq uint64) (Result, RequestStatus) {
	return s.CheckSeq(seq)
}

// Keep is the former name of [Session.StoreResult].
//
// Deprecated: Use StoreResult instead.
func (s *Session[H]) Keep(seq uint64, r Result) {
	s.StoreResult(seq, r)
}

// Life is the former name of [Cursor.Ref].
//
// Deprecated: Use Ref instead.
func (c *Cursor) Life() (ref Ref) {
	return c.Ref()
}

// Life is the former name of [Session.Ref].
//
// Deprecated: Use Ref instead.
func (s *Session[H]) Life() Ref {
	return s.Ref()
}

// Lives is the former name of [Table.LiveParams].
//
// Deprecated: Use LiveParams instead.
func (t *Table[H]) Lives() iter.Seq[Params] {
	return t.LiveParams()
}

// Living is the former name of [Table.Live].
//
// Deprecated: Use Live instead.
func (t *Table[H]) Living() iter.Seq[*Session[H]] {
	return t.Live()
}

// Named is the former name of [Table.FindByID].
//
// Deprecated: Use FindByID instead.
func (t *Table[H]) Named(id ID) *Session[H] {
	return t.FindByID(id)
}

// Shown is the former name of [Ref.PublicRef].
//
// Deprecated: Use PublicRef instead.
func (r Ref) Shown() Ref {
	return r.PublicRef()
}

// Terms is the former name of [Session.Params].
//
// Deprecated: Use Params instead.
func (s *Session[H]) Terms() Params {
	return s.Params()
}

// Turn is the former name of [Keeper.Step].
//
// Deprecated: Use Step instead.
func (k *Keeper) Turn(now time.Duration) {
	k.Step(now)
}
