package historystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"
)

// errNotCurrent means that a gap in the store may be due to entries that are not yet applied.
var errNotCurrent = errors.New("this node has not caught up with the leader")

// CopyFrom fills the gaps in the store's coverage with the records of src, as far as the limits on
// age and size allow. It returns the number of bytes written, which are durable. The gaps are its
// only state, so after a failure or a restart, another call continues with any source.
//
// CopyFrom fails until the first call to Confirm. It must not be called concurrently with itself.
func (s *Store) CopyFrom(ctx context.Context, src Source) (written int64, err error) {
	// The flush fails unless the store has listed its files and can write.
	if err := s.inWriter(ctx, (*writer).flush); err != nil {
		return 0, fmt.Errorf("write history: %w", err)
	}
	if err := s.awaitIndexes(ctx); err != nil {
		return 0, err
	}
	gaps, err := s.gaps()
	if err != nil {
		return 0, err
	}
	c := &copier{store: s, source: src}
	files, err := c.list(ctx)
	if err != nil {
		return 0, fmt.Errorf("list history files: %w", err)
	}
	// Records of one source need no comparison with each other, so the copied ones are left out.
	c.segments, c.queued = s.snapshot()
	var busyExtents []span
	for _, f := range files[busy] {
		busyExtents = append(busyExtents, c.extent(f))
	}
	// Nodes put the same hold in different tiers, so the other tiers of one node cannot complete
	// the busy tier of another. Wherever the busy tier is copied, the other tiers are copied first.
	withBusy := intersect(gaps[busy], union(busyExtents))
	gaps[quiet] = intersect(gaps[quiet], gaps[busy])
	filter := &gapFilter{offset: c.offset, seed: maphash.MakeSeed()}
	for t := range numTiers {
		filter.gaps, filter.wanted = gaps[t], union(slices.Concat(gaps[t], withBusy))
		if t == busy {
			filter.gaps = intersect(filter.gaps, union(filter.quietCoverage))
			slices.Sort(filter.quietHolds)
		}
		if err := c.copyTier(ctx, t, files[t], filter); err != nil {
			return c.written, err
		}
	}
	return c.written, nil
}

// Misses returns a counter that increases whenever the store misses records because its node was
// behind. Another call to [Store.CopyFrom] can then fill the new gap.
func (s *Store) Misses() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recorder.skips + s.recorder.untimed
}

// Missed returns a channel that receives a signal after [Store.Misses] has increased. Only one
// goroutine may receive from it.
func (s *Store) Missed() <-chan struct{} { return s.recorder.missed }

// gaps returns the periods that each tier lacks, from the start of the retention period to the end
// of its coverage.
func (s *Store) gaps() (gaps [numTiers][]span, err error) {
	s.mu.Lock()
	isConfirmed, queues := !s.confirmedAt.IsZero(), s.recorder.queues
	s.mu.Unlock()
	segments, queued := s.snapshot()
	oldest := time.Now().Add(-s.opts.Retention).UnixNano()
	for t := range numTiers {
		current := queues[t].open.span
		if !isConfirmed || current.isZero() {
			return gaps, errNotCurrent
		}
		var covered []span
		for _, f := range queued[t] {
			covered = append(covered, f.span)
		}
		for _, seg := range segments[t] {
			if seg.index != nil {
				covered = append(covered, seg.index.coverage...)
			}
		}
		gaps[t] = subtract([]span{{from: oldest, to: current.to}}, union(covered))
	}
	return gaps, nil
}

// copier holds the state of one call to CopyFrom.
type copier struct {
	store   *Store
	source  Source
	offset  time.Duration // local clock minus the source's clock
	written int64
	// segments and queued are the store's records from before the copy.
	segments [numTiers][]segment
	queued   [numTiers][]frame
}

// list returns the source's files by tier, newest first, and measures the offset of its clock.
func (c *copier) list(ctx context.Context) (files [numTiers][]CatalogFile, err error) {
	for after, more := "", true; more; {
		sent := time.Now().UnixNano()
		page, err := c.source.Catalog(ctx, after)
		if err != nil {
			return files, err
		}
		// Of the possible offsets, use the one closest to zero. Synchronized clocks then add no
		// error, however often a record is copied.
		c.offset = time.Duration(min(max(0, sent-page.Started), time.Now().UnixNano()-page.Finished))
		for _, f := range page.Files {
			for t := range numTiers {
				if f.Tier == t.String() {
					files[t] = append(files[t], f)
				}
			}
			after = f.Name
		}
		more = page.More && len(page.Files) > 0
	}
	for t := range numTiers {
		slices.SortFunc(files[t], func(a, b CatalogFile) int { return cmp.Compare(b.To, a.To) })
	}
	return files, nil
}

// extent returns the period of a file on the local clock.
func (c *copier) extent(f CatalogFile) span { return span{f.From, f.To}.shift(int64(c.offset)) }

// copyTier copies the files of a tier, which are sorted newest first, until the store is full.
func (c *copier) copyTier(ctx context.Context, t tier, files []CatalogFile, filter *gapFilter) error {
	for _, file := range files {
		near := filter.near(c.extent(file))
		if len(near) == 0 {
			continue
		}
		frames, err := c.download(ctx, file)
		if err != nil {
			return fmt.Errorf("read history file %s: %w", file.Name, err)
		}
		filter.local, err = runQuery(ctx, c.store, func(ctx context.Context) (localRecords, error) {
			return c.readLocal(ctx, near, frames), nil
		})
		if err != nil {
			return err
		}
		for frames = filter.apply(t, frames, near); len(frames) > 0; {
			start := c.store.lastSegmentStart(frames)
			isKept, err := c.write(ctx, t, frames[start:])
			if err != nil || !isKept { // the remaining records are older
				return err
			}
			frames = frames[:start]
		}
	}
	return nil
}

// download returns the valid frames of a file. The periods of the others remain gaps.
func (c *copier) download(ctx context.Context, file CatalogFile) ([]frame, error) {
	size := min(max(file.Size, 0), maxReadBytes)
	data := make([]byte, 0, size)
	for int64(len(data)) < size {
		chunk, err := c.source.ReadFile(ctx, file.Name, int64(len(data)))
		if err != nil {
			return nil, err
		}
		if len(chunk) == 0 {
			break
		}
		data = append(data, chunk...)
	}
	frames, _ := decodeFrames(data[:min(int64(len(data)), size)]) // the file may have grown
	return frames, nil
}

// lastSegmentStart returns the index from which the frames fit in one segment, by size and by age.
func (s *Store) lastSegmentStart(frames []frame) int {
	var size int64
	var period span
	for i, f := range slices.Backward(frames) {
		size += int64(frameOverhead + len(f.payload))
		period = period.hull(span{f.span.to, f.span.to})
		if time.Duration(period.to-period.from) > s.opts.Retention/segmentsPerRetention {
			return i + 1
		}
		if size >= s.segmentBytes()+frameBytes { // like the writer's, a segment can exceed its size by a frame
			return i
		}
	}
	return 0
}

// write stores frames as a new segment, and reports whether the store had space to keep it. It then
// pauses for as long as the write took, which leaves the disk to the Raft log half of the time.
func (c *copier) write(ctx context.Context, t tier, frames []frame) (isKept bool, err error) {
	var data []byte
	for i := range frames {
		data = appendFrame(data, &frames[i])
	}
	seg := segment{tier: t, isCopy: true, index: new(segmentIndex).with(frames), Size: int64(len(data))}
	seg.Modified = time.Unix(seg.index.extent().to/int64(time.Second)+1, 0) // as in the file name
	start := time.Now()
	if err := c.store.inWriter(ctx, func(w *writer) error { return w.addCopy(&seg, data) }); err != nil {
		return false, fmt.Errorf("write copied history: %w", err)
	}
	elapsed := time.Since(start)
	_, isKept = c.store.findSegment(seg.Name)
	if !isKept {
		return false, nil
	}
	c.written += seg.Size
	for _, f := range frames {
		c.store.addSamples(t, f.payload)
	}
	select {
	case <-time.After(elapsed):
		return true, nil
	case <-ctx.Done():
		return true, context.Cause(ctx)
	}
}

// addCopy names a copied segment, writes it and enforces the store's limits.
func (w *writer) addCopy(seg *segment, data []byte) error {
	s := w.store
	// The copy omits the store's own records, so they must be written first. The store's position
	// must be written too, or a replay after a crash would record the copied entries again.
	if err := w.flush(); err != nil {
		return err
	}
	w.seq++
	seg.Name = copyName(seg.tier, w.seq, seg.Modified)
	if err := w.append(seg.Name, 0, data, true); err != nil {
		return err
	}
	s.mu.Lock()
	s.segments[seg.tier] = insertCopy(s.segments[seg.tier], *seg)
	dropOldBlocks(s.segments[seg.tier])
	s.mu.Unlock()
	return w.evict()
}
