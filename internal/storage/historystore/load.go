package historystore

import (
	"cmp"
	"fmt"
	"slices"
)

// maxResumeSegments is the number of segments per tier that are searched for a valid frame.
const maxResumeSegments = 2

// load restores the position and the clock of the previous run, and then processes the backlog. If
// the files cannot be read, the store starts with a gap. It returns the existing segments.
func (w *writer) load() [numTiers][]segment {
	s := w.store
	w.report(w.list())
	s.mu.Lock()
	segments := s.snapshotLocked()
	s.mu.Unlock()
	var last [numTiers]frame
	for t := range numTiers {
		own := slices.DeleteFunc(slices.Clone(segments[t]), func(seg segment) bool { return seg.isCopy })
		for _, seg := range slices.Backward(own[max(len(own)-maxResumeSegments, 0):]) {
			if frames := s.readSegment(seg); len(frames) > 0 {
				last[t] = frames[len(frames)-1]
				break
			}
		}
	}
	s.resume(last, w.readClock())
	for s.drainBacklog() {
	}
	close(s.loaded)
	return segments
}

// list finds the files of earlier runs. It ignores files with other names.
func (w *writer) list() error {
	files, err := w.store.opts.FS.List()
	if err != nil {
		return fmt.Errorf("list history files: %w", err)
	}
	slices.SortFunc(files, func(a, b FileInfo) int { return cmp.Compare(a.Name, b.Name) })
	var segments [numTiers][]segment
	var copies []segment
	for _, f := range files {
		if seg, seq, ok := parseCopy(f); ok {
			w.seq, copies = max(w.seq, seq), append(copies, seg)
		}
		prefix, seq, ok := parseFileName(f.Name)
		if !ok {
			continue
		}
		w.seq = max(w.seq, seq)
		if prefix == clockPrefix {
			w.clockFiles = append(w.clockFiles, f)
		}
		for t := range numTiers {
			if prefix == t.String() {
				segments[t] = append(segments[t], segment{FileInfo: f, tier: t, hasFileTime: true})
			}
		}
	}
	for _, seg := range copies {
		segments[seg.tier] = insertCopy(segments[seg.tier], seg)
	}
	w.isListed = true
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.segments = segments
	return nil
}

// readClock returns the frame of the newest valid clock file, or the zero frame.
func (w *writer) readClock() frame {
	for _, f := range slices.Backward(w.clockFiles) {
		data, err := w.store.opts.FS.Read(f.Name, 0, min(f.Size, maxSegmentBytes))
		if frames, _ := decodeFrames(data); err == nil && len(frames) == 1 {
			return frames[0]
		}
		w.store.countError()
	}
	return frame{}
}

// resume continues each tier after its last frame.
func (s *Store) resume(last [numTiers]frame, clock frame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.recorder
	r.incarnation = clock.incarnation
	r.clock = clockMap{epochs: decodeEpochs(clock.payload), latest: clock.clock}
	for t, f := range last {
		f.payload, f.span.from = nil, f.span.to
		r.queues[t] = queue{open: f, sealedIndex: f.index, sealedAt: f.span.to}
		if f.incarnation == r.incarnation {
			r.clock.latest = max(r.clock.latest, f.clock)
		}
	}
}

// drainBacklog processes a part of the backlog, and reports whether more remains. The parts are
// small so that Apply is not delayed.
func (s *Store) drainBacklog() (more bool) {
	const batch = 64
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(len(s.backlog), batch)
	for _, call := range s.backlog[:n] {
		call()
	}
	s.backlog = s.backlog[n:]
	if len(s.backlog) == 0 {
		s.backlog, s.isLoading = nil, false
	}
	return s.isLoading
}
