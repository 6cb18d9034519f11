package historystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

const (
	// maxCatalogFiles is the number of files in one page of a catalog.
	maxCatalogFiles = 1000
	// maxChunkBytes is the maximum result of ReadFile. In base64, it fits in a peer RPC.
	maxChunkBytes = 188 << 10
)

// A Source is the history of another node. [Store] implements it.
type Source interface {
	// Catalog returns the next files whose names sort after the given one. If that name is empty,
	// the source first writes its queued records.
	Catalog(ctx context.Context, after string) (Catalog, error)
	// ReadFile returns the next bytes at offset in a file of the catalog. It returns no bytes at
	// the end of the file, or if the file has been deleted.
	ReadFile(ctx context.Context, name string, offset int64) ([]byte, error)
}

// A Catalog is a page of the list of a store's segments. Its JSON encoding is part of the protocol
// between nodes. Its times are Unix nanoseconds on the store's clock.
type Catalog struct {
	Files []CatalogFile `json:"files"` // sorted by name
	More  bool          `json:"more"`  // another page follows
	// Started and Finished are the times at which the store began and ended to handle the request.
	Started  int64 `json:"started"`
	Finished int64 `json:"finished"`
}

// A CatalogFile describes a segment.
type CatalogFile struct {
	Name string `json:"name"`
	Tier string `json:"tier"`
	Size int64  `json:"size"`
	// From and To bound the file's coverage and the ends of its records.
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// Catalog implements [Source].
func (s *Store) Catalog(ctx context.Context, after string) (Catalog, error) {
	c := Catalog{Started: time.Now().UnixNano()}
	ctx, cancel := context.WithTimeoutCause(ctx, QueryTimeout, ErrTimeout)
	defer cancel()
	if after == "" {
		err := s.inWriter(ctx, func(w *writer) error {
			w.report(w.flush()) // a node with a full disk can still serve its older records
			return nil
		})
		if err != nil {
			return Catalog{}, err
		}
	}
	if err := s.awaitIndexes(ctx); err != nil {
		return Catalog{}, err
	}
	segments, _ := s.snapshot()
	for _, seg := range slices.Concat(segments[:]...) {
		if seg.Name > after && seg.index != nil {
			extent := seg.index.extent()
			c.Files = append(c.Files, CatalogFile{seg.Name, seg.tier.String(), seg.Size, extent.from, extent.to})
		}
	}
	slices.SortFunc(c.Files, func(a, b CatalogFile) int { return cmp.Compare(a.Name, b.Name) })
	c.Files, c.More = c.Files[:min(len(c.Files), maxCatalogFiles)], len(c.Files) > maxCatalogFiles
	c.Finished = time.Now().UnixNano()
	return c, nil
}

// awaitIndexes waits until every readable segment has an index.
func (s *Store) awaitIndexes(ctx context.Context) error {
	select {
	case <-s.indexed:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Retry the files that a temporary error has left unread.
	_, err := runQuery(ctx, s, func(ctx context.Context) (none struct{}, _ error) {
		segments, _ := s.snapshot()
		for _, seg := range slices.Concat(segments[:]...) {
			if seg.index == nil && ctx.Err() == nil {
				s.readSegment(seg)
			}
		}
		return none, nil
	})
	return err
}

// ReadFile implements [Source].
func (s *Store) ReadFile(ctx context.Context, name string, offset int64) ([]byte, error) {
	if offset < 0 {
		return nil, fmt.Errorf("invalid offset %d in history file %q", offset, name)
	}
	return runQuery(ctx, s, func(context.Context) ([]byte, error) {
		seg, ok := s.findSegment(name)
		if !ok || offset >= seg.Size {
			return nil, nil
		}
		data, err := s.opts.FS.Read(seg.Name, offset, min(seg.Size-offset, maxChunkBytes))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return data, err
	})
}

func (s *Store) findSegment(name string) (segment, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, segments := range s.segments {
		if i := slices.IndexFunc(segments, func(seg segment) bool { return seg.Name == name }); i >= 0 {
			return segments[i], true
		}
	}
	return segment{}, false
}
