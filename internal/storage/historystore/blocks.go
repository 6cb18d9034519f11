package historystore

import "slices"

const (
	// minBlockSize is the size in bytes at which a block takes no further frames.
	minBlockSize = 4 << 10
	// maxIndexedBytes is the total size of a tier's newest segments that have a blockIndex. It
	// bounds the memory of a large store.
	maxIndexedBytes = 1 << 30
)

// A blockIndex divides a segment into blocks of whole frames, so that a query can read only some of
// them. Skipping whole segments is not enough, because a periodic job has records in all of them.
//
// The slices are only appended to, so a copy remains valid while the writer extends the index.
type blockIndex struct {
	names []uint16 // fingerprint of each record's lock name
	full  []block
	last  block
}

// A block is a range of frames.
type block struct {
	offset, size        int32 // bytes in the file
	firstName, numNames int32 // elements of blockIndex.names
	hasUnfinished       bool  // a hold failed or was interrupted
}

func (b *block) end() int32 { return b.offset + b.size }

// fingerprint hashes a lock name. A collision only causes an unnecessary read.
func fingerprint(name []byte) uint16 { return uint16(checksum(name)) }

// addFrame accounts for the next frame of the file. Calls to addRecord for its records must follow.
func (x *blockIndex) addFrame(f *frame) {
	if x.last.size >= minBlockSize {
		x.full = append(x.full, x.last)
		x.last = block{offset: x.last.end(), firstName: int32(len(x.names))}
	}
	x.last.size += int32(f.encodedSize())
}

func (x *blockIndex) addRecord(r *rawRecord) {
	x.names = append(x.names, fingerprint(r.name))
	x.last.numNames++
	if r.kind == Hold && r.outcome().Unfinished() {
		x.last.hasUnfinished = true
	}
}

// A fileRange is a range of bytes that excludes end.
type fileRange struct{ start, end int64 }

// find returns the parts of the file that may have records with the name and the outcomes of q.
func (x *blockIndex) find(q *Query) (ranges []fileRange) {
	name := fingerprint([]byte(q.Name))
	onlyUnfinished := q.selectsOnlyUnfinished()
	visit := func(b *block) {
		if onlyUnfinished && !b.hasUnfinished {
			return
		}
		if q.Name != "" && !slices.Contains(x.names[b.firstName:][:b.numNames], name) {
			return
		}
		if n := len(ranges); n > 0 && ranges[n-1].end == int64(b.offset) {
			ranges[n-1].end = int64(b.end())
		} else {
			ranges = append(ranges, fileRange{int64(b.offset), int64(b.end())})
		}
	}
	for i := range x.full {
		visit(&x.full[i])
	}
	visit(&x.last)
	return ranges
}

// readMatching returns the valid frames of a segment that may have records with the name and the
// outcomes of q. It also returns the coverage of the frames that it has skipped.
func (s *Store) readMatching(seg segment, q *Query) (frames []frame, skipped []span) {
	// The sizes differ if the blocks were dropped, or if a corrupt frame invalidates their offsets.
	if seg.index == nil || seg.corrupt || int64(seg.index.blocks.last.end()) != seg.Size {
		return s.readSegment(seg), nil
	}
	var read []span
	for _, r := range seg.index.blocks.find(q) {
		data, err := s.opts.FS.Read(seg.Name, r.start, r.end-r.start)
		found, intact := decodeFrames(data)
		if err != nil || !intact || int64(len(data)) != r.end-r.start {
			return s.readSegment(seg), nil // reports the failure and updates the index
		}
		frames = append(frames, found...)
		for i := range found {
			read = append(read, found[i].span)
		}
	}
	return frames, subtract(seg.index.coverage, union(read))
}

// dropOldBlocks frees the block indexes of a tier's segments that exceed maxIndexedBytes.
func dropOldBlocks(segments []segment) {
	var total int64
	for i := len(segments) - 1; i >= 0; i-- {
		seg := &segments[i]
		total += seg.Size
		if total > maxIndexedBytes && seg.index != nil && seg.index.blocks.last.size > 0 {
			index := *seg.index
			index.blocks = blockIndex{}
			seg.index = &index
		}
	}
}
