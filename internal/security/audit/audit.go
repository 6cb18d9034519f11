package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/platform/owner"
)

// Stderr is the path that selects standard error instead of a file.
const Stderr = "stderr"

const (
	maxQueued      = 8192     // maximum number of queued records
	flushThreshold = 64 << 10 // buffered bytes that trigger a write
	fileMode       = 0o600
	warnInterval   = time.Minute // minimum interval between warnings about lost records

	// The log leaves a third of its volume free, up to maxReserve bytes. That exceeds the free
	// space below which a node on the same volume rejects new locks by default.
	maxReserve     = 1 << 30
	reserveDivisor = 3
)

// Log writes records in order. Records are dropped and counted if the queue is full, the volume
// is nearly full or a write fails.
type Log struct {
	path        string
	file        io.WriteCloser // owned by Run
	records     chan any
	reopen      chan chan error
	lostRecords atomic.Int64
	freeSpace   func(path string) (uint64, error)
}

// Open returns a Log that appends to the file at path, creating it if necessary. [Log.Run] writes
// to the file and closes it.
func Open(path string) (*Log, error) {
	l := &Log{path: path, records: make(chan any, maxQueued), reopen: make(chan chan error), freeSpace: diskspace.Free}
	var err error
	l.file, err = l.open()
	return l, err
}

// Write queues a record without blocking. The caller must not modify the record afterward.
func (l *Log) Write(record any) {
	select {
	case l.records <- record:
	default:
		l.lostRecords.Add(1)
	}
}

// Lost returns the number of dropped records.
func (l *Log) Lost() int64 { return l.lostRecords.Load() }

// RegisterMetrics registers a counter of dropped records.
func (l *Log) RegisterMetrics(provider metric.MeterProvider) error {
	_, err := provider.Meter("github.com/lockd/lockd").
		Int64ObservableCounter("lockd.audit.lost", metric.WithUnit("{record}"),
			metric.WithDescription("Audit records that were dropped because they could not be written."),
			metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
				o.Observe(l.Lost())
				return nil
			}))
	return err
}

// Reopen reopens the file, for example after log rotation. It blocks until Run has handled the
// request.
func (l *Log) Reopen(ctx context.Context) error {
	result := make(chan error, 1)
	select {
	case l.reopen <- result:
		return <-result
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *Log) open() (io.WriteCloser, error) {
	if l.path == Stderr {
		return nopCloser{os.Stderr}, nil
	}
	const flags = os.O_WRONLY | os.O_APPEND | os.O_CREATE
	if created, err := os.OpenFile(l.path, flags|os.O_EXCL, fileMode); err == nil {
		owner.Inherit(created)
		return created, nil
	}
	return os.OpenFile(l.path, flags, fileMode)
}

// checkSpace returns an error if the log's volume is nearly full. A volume of unknown size passes.
func (l *Log) checkSpace() error {
	if l.path == Stderr {
		return nil
	}
	free, err := l.freeSpace(l.path)
	if err == nil && free < maxReserve {
		total, _ := diskspace.Total(l.path) // 0 if it is unavailable
		if free < total/reserveDivisor {
			return fmt.Errorf("only %d MiB of the volume are free; delete old logs or enlarge the volume", free>>20)
		}
	}
	return nil
}

type nopCloser struct{ io.Writer }

// Close implements io.Closer.
func (nopCloser) Close() error { return nil }

// Run writes queued records until ctx is done. It then writes the remaining records and closes the
// file.
func (l *Log) Run(ctx context.Context, logger *slog.Logger) {
	w := &writer{log: l, logger: logger}
	for {
		select {
		case r := <-l.records:
			w.write(r)
			if len(l.records) == 0 {
				w.flush()
			}
		case result := <-l.reopen:
			w.flush()
			next, err := l.open()
			if err == nil {
				err = l.file.Close()
				l.file = next
			}
			result <- err
		case <-ctx.Done():
			for len(l.records) > 0 {
				w.write(<-l.records)
			}
			w.flush()
			if err := l.file.Close(); err != nil {
				logger.Error("failed to close the audit log; its last records may be missing",
					"path", l.path, "error", err)
			}
			return
		}
	}
}

type writer struct {
	log            *Log
	lines          []byte // buffered records, each ending in a newline
	hasPartialLine bool   // the file ends with a partial line
	logger         *slog.Logger
	lastWarning    time.Time
	reportedLost   int64 // value of Lost at the last warning
}

func (w *writer) write(record any) {
	line, err := json.Marshal(record)
	if err != nil {
		w.log.lostRecords.Add(1)
		w.warnIfLost(err)
		return
	}
	w.lines = append(appendEscaped(w.lines, line), '\n')
	if len(w.lines) >= flushThreshold {
		w.flush()
	}
}

// appendEscaped appends a line of JSON to b, escaping all non-graphic characters so that they
// cannot control a terminal. The result is valid JSON, because such characters occur only inside
// strings.
func appendEscaped(b, line []byte) []byte {
	for _, r := range string(line) {
		if unicode.IsGraphic(r) {
			b = utf8.AppendRune(b, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			b = fmt.Appendf(b, `\u%04x`, unit)
		}
	}
	return b
}

// flush writes the buffered lines. If the write fails, they are dropped rather than retried, and
// later lines may still succeed.
func (w *writer) flush() {
	err := w.log.checkSpace()
	if err == nil && w.hasPartialLine {
		_, err = w.log.file.Write([]byte{'\n'})
		w.hasPartialLine = err != nil
	}
	written := 0
	if err == nil {
		written, err = w.log.file.Write(w.lines)
	}
	if err != nil {
		w.log.lostRecords.Add(int64(bytes.Count(w.lines[written:], []byte{'\n'})))
		w.hasPartialLine = w.hasPartialLine || (written > 0 && w.lines[written-1] != '\n')
	}
	w.lines = w.lines[:0]
	w.warnIfLost(err)
}

// warnIfLost logs a warning if records were dropped, at most once per warnInterval. The error is
// the cause, or nil if the queue overflowed.
func (w *writer) warnIfLost(err error) {
	lost := w.log.Lost()
	if lost == w.reportedLost || time.Since(w.lastWarning) < warnInterval {
		return
	}
	w.reportedLost, w.lastWarning = lost, time.Now()
	if err == nil {
		err = errors.New("records arrived faster than they could be written")
	}
	w.logger.Warn("audit records were dropped", "lost", lost, "path", w.log.path, "error", err)
}
