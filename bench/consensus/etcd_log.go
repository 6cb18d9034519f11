package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	etcdSegmentBytes = 16 << 20
	// etcdSegmentCount is the number of segment files, which are reused in rotation. Together they
	// hold more than etcdRetainedEntries entries.
	etcdSegmentCount     = 3
	etcdRecordHeaderSize = 4 + 4 + 1 // length, checksum, kind

	etcdRecordHardState = 1
	etcdRecordEntry     = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// etcdLog is a minimal write-ahead log of checksummed protobuf records. Each save performs one
// write and at most one fdatasync. As in raft/wal, segments are zero-filled in advance and reused.
// The log is never read.
type etcdLog struct {
	dir          string
	fullSegments []*os.File // oldest first
	file         *os.File
	offset       int64
	buf          []byte
	next         chan preparedSegment
	stop         chan struct{}
	wg           sync.WaitGroup
}

type preparedSegment struct {
	file *os.File
	err  error
}

func openEtcdLog(dir string) (*etcdLog, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	l := &etcdLog{dir: dir, next: make(chan preparedSegment), stop: make(chan struct{})}
	l.wg.Go(l.prepare)
	return l, l.roll()
}

// prepare creates and zero-fills the segment files, staying one segment ahead of the writer.
func (l *etcdLog) prepare() {
	zeros := make([]byte, 1<<20)
	for n := range etcdSegmentCount {
		var s preparedSegment
		s.file, s.err = os.Create(filepath.Join(l.dir, fmt.Sprintf("%08d.log", n+1)))
		for offset := int64(0); offset < etcdSegmentBytes && s.err == nil; offset += int64(len(zeros)) {
			_, s.err = s.file.WriteAt(zeros, offset)
			if s.err == nil {
				s.err = syscall.Fdatasync(int(s.file.Fd()))
			}
		}
		select {
		case l.next <- s:
		case <-l.stop:
			if s.file != nil {
				_ = s.file.Close()
			}
			return
		}
	}
}

// roll switches to the next segment.
func (l *etcdLog) roll() error {
	if l.file != nil {
		l.fullSegments = append(l.fullSegments, l.file)
	}
	l.offset = 0
	if len(l.fullSegments) == etcdSegmentCount {
		l.file, l.fullSegments = l.fullSegments[0], l.fullSegments[1:]
		return nil
	}
	s := <-l.next
	l.file = s.file
	return s.err
}

// save appends records to the log and syncs them if flush is set.
func (l *etcdLog) save(hardState *pb.HardState, entries []*pb.Entry, flush bool) error {
	l.buf = l.buf[:0]
	var err error
	if hardState != nil {
		err = l.appendRecord(etcdRecordHardState, hardState)
	}
	for _, e := range entries {
		err = errors.Join(err, l.appendRecord(etcdRecordEntry, e))
	}
	if err != nil || len(l.buf) == 0 {
		return err
	}
	if l.offset+int64(len(l.buf)) > etcdSegmentBytes {
		if err := l.roll(); err != nil {
			return err
		}
	}
	if _, err := l.file.WriteAt(l.buf, l.offset); err != nil {
		return err
	}
	l.offset += int64(len(l.buf))
	if !flush {
		return nil
	}
	return syscall.Fdatasync(int(l.file.Fd()))
}

func (l *etcdLog) appendRecord(kind byte, m proto.Message) error {
	start := len(l.buf)
	b, err := proto.MarshalOptions{}.MarshalAppend(append(l.buf, make([]byte, etcdRecordHeaderSize)...), m)
	if err != nil {
		return err
	}
	rec := b[start:]
	rec[8] = kind
	binary.LittleEndian.PutUint32(rec, uint32(len(rec)-etcdRecordHeaderSize))
	binary.LittleEndian.PutUint32(rec[4:], crc32.Checksum(rec[8:], castagnoli))
	l.buf = b
	return nil
}

func (l *etcdLog) close() error {
	close(l.stop)
	l.wg.Wait()
	var errs []error
	for _, f := range append(l.fullSegments, l.file) {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
