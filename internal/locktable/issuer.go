package locktable

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// issuer issues the fencing tokens, and keeps them safe across restores and recoveries: tokens
// never decrease, and a later incarnation of the cluster starts with an embargo. See token.go for
// the choice of seeds. The issuer is stored in the meta record.
type issuer struct {
	lastToken uint64 // last token issued
	// lastUnclaimedToken is the last token that was issued before cluster version 9.
	lastUnclaimedToken uint64

	incarnation    [16]byte
	incarnationEnd session.End   // end record of the sessions of the previous incarnation
	embargoEnd     time.Duration // cluster time before which no locks are granted
}

// nextToken issues a token.
func (s *issuer) nextToken() uint64 {
	s.lastToken++
	return s.lastToken
}

// raiseTokens makes all later tokens exceed seed.
func (s *issuer) raiseTokens(seed uint64) { s.lastToken = max(s.lastToken, seed) }

// isUnused reports whether the cluster has neither a token nor an incarnation yet.
func (s *issuer) isUnused() bool { return s.lastToken == 0 && s.incarnation == [16]byte{} }

// seedFor returns the token counter with which the incarnation in cmd would start.
func (s *issuer) seedFor(cmd *Incarnate) uint64 {
	seed := max(cmd.Seed, s.lastToken)
	if !s.isUnused() && !cmd.Exact {
		seed = max(seed, s.lastToken+tokenGap)
	}
	return seed
}

// incarnate starts an incarnation with the result of seedFor. The sessions of the previous
// incarnation end with the record end.
func (s *issuer) incarnate(id [16]byte, seed uint64, end session.End) {
	s.lastToken, s.incarnation = seed, id
	s.incarnationEnd = end
}

// startEmbargo prevents grants before the cluster time end. It shortens an earlier embargo only if
// reset is set.
func (s *issuer) startEmbargo(end time.Duration, reset bool) {
	if reset {
		s.embargoEnd = 0
	}
	s.embargoEnd = max(s.embargoEnd, end)
}

// endEmbargo allows grants from the cluster time now onward.
func (s *issuer) endEmbargo(now time.Duration) { s.embargoEnd = min(s.embargoEnd, now) }

// isRestored reports whether h predates a restore or recovery. The lost entries may have ended it
// and granted a higher token.
func (s *issuer) isRestored(h *hold) bool {
	return h.index < s.incarnationEnd.Index
}

// isEmbargoed reports whether the embargo has kept a waiter from its locks until its timeout. That
// includes a timeout just after the embargo, before a Tick has granted a lock that has no holder.
func (s *issuer) isEmbargoed(w *waiter) bool {
	awaitsTick := func(l *lock) bool { return l.expanded.deferredKey != 0 && l.expanded.holders.len() == 0 }
	return w.timeoutAt < s.embargoEnd || (w.since < s.embargoEnd && slices.ContainsFunc(w.locks, awaitsTick))
}

// appendTo appends the issuer's part of the meta record. See Table.storesPeriods.
func (s *issuer) appendTo(b []byte, storesPeriods bool) []byte {
	b = binary.AppendUvarint(b, s.lastToken)
	b = append(b, s.incarnation[:]...)
	b = session.AppendDuration(b, s.embargoEnd)
	b = append(b, s.incarnationEnd.How)
	b = binary.AppendUvarint(b, s.incarnationEnd.Index)
	b = session.AppendDuration(b, s.incarnationEnd.Clock)
	if storesPeriods {
		b = binary.AppendUvarint(b, s.lastUnclaimedToken)
	}
	return b
}

// read decodes the output of appendTo.
func (s *issuer) read(c *session.Cursor, storesPeriods bool) {
	s.lastToken = c.Uint64()
	c.Fixed(s.incarnation[:])
	s.embargoEnd = c.Duration()
	s.incarnationEnd = session.End{How: uint8(readEndReason(c)), Index: c.Uint64(), Clock: c.Duration()}
	if storesPeriods {
		s.lastUnclaimedToken = c.Uint64()
	}
}
