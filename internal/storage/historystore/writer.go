package historystore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"time"
)

const (
	// writeInterval is the time between writes. A notable record is written in the next one.
	writeInterval = time.Second
	// routineInterval is how long other records accumulate before they are written.
	routineInterval = 5 * time.Second
	// idleInterval is the time between frames that only extend the coverage.
	idleInterval = 5 * time.Minute
	// wakeBytes is the amount of queued data that triggers an early write.
	wakeBytes = 1 << 20
	// segmentsPerLimit is the number of segments into which the size limit is divided, and
	// segmentsPerRetention is the same for the retention period.
	segmentsPerLimit     = 64
	segmentsPerRetention = 8
)

var (
	errLowSpace = errors.New("the remaining disk space is reserved for the Raft log")
	errClosed   = errors.New("history store is closed")
)

// writer is the state of the goroutine that modifies the files.
type writer struct {
	store      *Store
	isListed   bool   // the files of earlier runs are known
	seq        uint64 // highest sequence number in a file name
	clockFiles []FileInfo
	// startedAt is the creation time of the last segment of each tier. It is zero if the next write
	// must start a new segment, because the last one may end in a partial frame.
	startedAt [numTiers]time.Time
	sealedAt  time.Time // last time at which routine records were sealed
	buffer    []byte

	isFailing bool // the last write failed
}

func (w *writer) run() {
	ticker := time.NewTicker(writeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-w.store.wake:
		case task := <-w.store.tasks:
			task(w)
		case <-w.store.closing:
		}
		isFinal := w.store.isClosing()
		w.sealDue(time.Now(), isFinal)
		w.report(w.write())
		if isFinal {
			return
		}
	}
}

// inWriter runs task on the writer's goroutine. It returns when ctx is done, even if task blocks.
func (s *Store) inWriter(ctx context.Context, task func(*writer) error) error {
	done := make(chan error, 1)
	select {
	case s.tasks <- func(w *writer) { done <- task(w) }:
	case <-s.closing:
		return errClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// sealDue seals the open frames that are due to be written. If isFinal is true, all are due.
func (w *writer) sealDue(now time.Time, isFinal bool) {
	isRoutineDue := now.Sub(w.sealedAt) >= routineInterval
	if isRoutineDue {
		w.sealedAt = now
	}
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	r := w.store.recorder
	for t := range numTiers {
		q := &r.queues[t]
		hasEntries, uncovered := q.open.index != q.sealedIndex, time.Duration(q.open.span.to-q.sealedAt)
		isDue := (isRoutineDue && (hasEntries || uncovered >= idleInterval)) ||
			(t == notable && len(q.open.payload) > 0)
		if (isDue && !q.isFull()) || (isFinal && (hasEntries || uncovered > 0)) {
			r.seal(t)
		}
	}
}

// flush writes all queued records.
func (w *writer) flush() error {
	w.sealDue(time.Now(), true)
	return w.write()
}

// write saves the clock and the sealed frames. Frames that cannot be written stay in their queue.
func (w *writer) write() error {
	if !w.isListed {
		if err := w.list(); err != nil {
			return err
		}
	}
	evictErr := w.evict()
	if w.store.opts.FS.Free() < w.store.opts.MinFree {
		return errLowSpace
	}
	// Frames must not get ahead of the clock file, or a later run would apply the lag of an earlier
	// term to their entries.
	if err := w.saveClock(); err != nil {
		return err
	}
	var errs []error
	for t := range numTiers {
		for more := true; more; {
			var err error
			more, err = w.writeFrames(t)
			errs = append(errs, err)
		}
	}
	if evictErr == nil {
		evictErr = w.evict()
	}
	return errors.Join(append(errs, evictErr)...)
}

// saveClock replaces the clock file if the epochs have changed.
func (w *writer) saveClock() error {
	s := w.store
	s.mu.Lock()
	r := s.recorder
	f, isDirty := frame{incarnation: r.incarnation, clock: r.clock.latest}, r.clock.dirty
	if isDirty {
		f.payload, r.clock.dirty = appendEpochs(nil, r.clock.epochs), false
	}
	s.mu.Unlock()
	if !isDirty {
		return nil
	}
	w.seq++
	name := fileName(clockPrefix, w.seq)
	if err := w.append(name, 0, appendFrame(nil, &f), true); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		r.clock.dirty = true
		return err
	}
	w.clockFiles = slices.DeleteFunc(w.clockFiles, func(old FileInfo) bool { return w.remove(old.Name) == nil })
	w.clockFiles = append(w.clockFiles, FileInfo{Name: name})
	return nil
}

// writeFrames writes as many sealed frames of a tier as fit in one segment, and reports whether
// more remain.
func (w *writer) writeFrames(t tier) (more bool, err error) {
	s, now := w.store, time.Now()
	segmentBytes := s.segmentBytes()
	var seg segment
	s.mu.Lock()
	frames, total := s.recorder.queues[t].sealed, len(s.recorder.queues[t].sealed)
	if n := len(s.segments[t]); n > 0 {
		seg = s.segments[t][n-1]
	}
	s.mu.Unlock()
	if total == 0 {
		return false, nil
	}
	isNew := seg.index == nil || seg.corrupt || seg.isCopy || seg.Size >= segmentBytes ||
		now.Sub(w.startedAt[t]) >= s.opts.Retention/segmentsPerRetention
	if isNew {
		w.seq++
		seg, w.startedAt[t] = segment{Name: fileName(t.String(), w.seq), tier: t}, now
	}
	w.buffer = w.buffer[:0]
	n, durable := 0, false
	for ; n < total && seg.Size+int64(len(w.buffer)) < segmentBytes; n++ {
		w.buffer = appendFrame(w.buffer, &frames[n])
		durable = durable || (t == notable && len(frames[n].payload) > 0)
	}
	if err := w.append(seg.Name, seg.Size, w.buffer, durable); err != nil {
		w.startedAt[t] = time.Time{}
		return false, err
	}
	seg.Size = seg.Size + int64(len(w.buffer))
	seg.Modified = now
	seg.index = seg.index.with(frames[:n])
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recorder.queues[t].pop(n)
	if isNew {
		s.segments[t] = append(s.segments[t], seg)
		dropOldBlocks(s.segments[t])
	} else {
		s.segments[t][len(s.segments[t])-1] = seg
	}
	return n < total, nil
}

// segmentBytes returns the size at which a segment is complete.
func (s *Store) segmentBytes() int64 { return min(s.opts.MaxSize/segmentsPerLimit, maxSegmentBytes) }

// evict deletes the segments that exceed the limits on age, size and free space.
func (w *writer) evict() error {
	s := w.store
	for {
		// Leave space for one more segment, so that writing continues on a nearly full disk.
		isLow := s.opts.FS.Free() < s.opts.MinFree+s.segmentBytes()
		s.dateOldest()
		seg, ok := s.nextVictim(time.Now(), isLow)
		if !ok {
			return nil
		}
		// Unlist the segment first. A file that cannot be deleted must not block further evictions.
		s.mu.Lock()
		s.segments[seg.tier] = slices.Delete(s.segments[seg.tier], 0, 1)
		s.mu.Unlock()
		if err := w.remove(seg.Name); err != nil {
			return err
		}
	}
}

// nextVictim returns the segment to delete next. It is the oldest of its tier.
func (s *Store) nextVictim(now time.Time, isLowOnSpace bool) (seg segment, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var total, largest int64
	for _, segments := range s.segments {
		if len(segments) == 0 {
			continue
		}
		if segments[0].isExpired(now, s.opts.Retention) {
			return segments[0], true
		}
		usage := diskUsage(segments)
		total += usage
		if usage > largest {
			seg, largest = segments[0], usage
		}
	}
	return seg, total > s.opts.MaxSize || (isLowOnSpace && total > MinSize)
}

// append and remove fail after Close has returned, because another process may own the directory.
func (w *writer) append(name string, offset int64, data []byte, durable bool) error {
	if isClosed(w.store.closed) {
		return errClosed
	}
	err := w.store.opts.FS.Append(name, offset, data, durable)
	if err != nil && offset == 0 && !errors.Is(err, fs.ErrExist) {
		_ = w.remove(name) // the file may not exist
	}
	return err
}

func (w *writer) remove(name string) error {
	if isClosed(w.store.closed) {
		return errClosed
	}
	if err := w.store.opts.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete old history: %w", err)
	}
	return nil
}

// report counts a failure, and logs when failures start and end.
func (w *writer) report(err error) {
	if isClosed(w.store.closed) {
		return
	}
	switch log := w.store.opts.Logger; {
	case err != nil && !w.isFailing:
		log.Warn("history write failed; retrying", slog.Any("error", err))
	case err == nil && w.isFailing:
		log.Info("history writes resumed")
	}
	w.isFailing = err != nil
	if w.isFailing {
		w.store.countError()
	}
}
