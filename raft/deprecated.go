package raft

import (
	"time"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Mark is the former name of [SnapshotMeta].
//
// Deprecated: Use SnapshotMeta instead.
type Mark = SnapshotMeta

// ReadDone is the former name of [ReadResult].
//
// Deprecated: Use ReadResult instead.
type ReadDone = ReadResult

// SnapshotOrder is the former name of [SnapshotRequest].
//
// Deprecated: Use SnapshotRequest instead.
type SnapshotOrder = SnapshotRequest

// Standing is the former name of [SoftState].
//
// Deprecated: Use SoftState instead.
type Standing = SoftState

// CauseConnection is the former name of [CauseConnectionLost].
//
// Deprecated: Use CauseConnectionLost instead.
const CauseConnection = CauseConnectionLost

// CauseSilence is the former name of [CauseMissedHeartbeats].
//
// Deprecated: Use CauseMissedHeartbeats instead.
const CauseSilence = CauseMissedHeartbeats

// Causes is the former name of [NumCauses].
//
// Deprecated: Use NumCauses instead.
const Causes = NumCauses

// ErrBadMark is the former name of [ErrBadSnapshotMeta].
//
// Deprecated: Use ErrBadSnapshotMeta instead.
var ErrBadMark = ErrBadSnapshotMeta

// ErrShortage is the former name of [ErrResourceExhausted].
//
// Deprecated: Use ErrResourceExhausted instead.
var ErrShortage = ErrResourceExhausted

// ErrTermOver is the former name of [ErrTermMismatch].
//
// Deprecated: Use ErrTermMismatch instead.
var ErrTermOver = ErrTermMismatch

// DecodeMark is the former name of [DecodeSnapshotMeta].
//
// Deprecated: Use DecodeSnapshotMeta instead.
func DecodeMark(b []byte) (SnapshotMeta, error) {
	return DecodeSnapshotMeta(b)
}

// Gone is the former name of [Core.PeerDown].
//
// Deprecated: Use PeerDown instead.
func (c *Core) Gone(now time.Duration, peer PeerID) {
	c.PeerDown(now, peer)
}

// Gone is the former name of [Engine.PeerDown].
//
// Deprecated: Use PeerDown instead.
func (e *Engine) Gone(now time.Duration, peer PeerID) {
	e.PeerDown(now, peer)
}

// Offer is the former name of [Engine.OfferSnapshot].
//
// Deprecated: Use OfferSnapshot instead.
func (e *Engine) Offer(now time.Duration, header SnapshotHeader, staged Installation) {
	e.OfferSnapshot(now, header, staged)
}

// Standing is the former name of [Core.SoftState].
//
// Deprecated: Use SoftState instead.
func (c *Core) Standing() SoftState {
	return c.SoftState()
}

// Standing is the former name of [Engine.SoftState].
//
// Deprecated: Use SoftState instead.
func (e *Engine) Standing() SoftState {
	return e.SoftState()
}

// Sum is the former name of [Message.Checksum].
//
// Deprecated: Use Checksum instead.
func (m Message) Sum() uint32 {
	return m.Checksum()
}

// Turn is the former name of [Engine.NextWork].
//
// Deprecated: Use NextWork instead.
func (e *Engine) Turn(now time.Duration) Work {
	return e.NextWork(now)
}
