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
)

// Stderr as the path of a Log writes to standard error.
const Stderr = "stderr"

const (
	waitingMax = 8192     // records that wait to be written
	linesMax   = 64 << 10 // bytes that are written together, about
	fileMode   = 0o600
	tellEvery  = time.Minute // that records were lost
)

// Log writes records in the order in which they came. What comes while too many wait, or cannot be written, is lost and counted.
type Log struct {
	path    string
	file    io.WriteCloser // Run's
	records chan any
	reopen  chan chan error
	lost    atomic.Int64
}

// Open returns a Log that appends to a file, which it makes if it is missing. Run writes to it and closes it.
func Open(path string) (*Log, error) {
	l := &Log{path: path, records: make(chan any, waitingMax), reopen: make(chan chan error)}
	var err error
	l.file, err = l.open()
	return l, err
}

// Write takes a record that does not change any more. It does not block.
func (l *Log) Write(record any) {
	select {
	case l.records <- record:
	default:
		l.lost.Add(1)
	}
}

// Lost returns how many records were not written.
func (l *Log) Lost() int64 { return l.lost.Load() }

// Observe shows how many records were not written.
func (l *Log) Observe(provider metric.MeterProvider) error {
	_, err := provider.Meter("github.com/lockd/lockd").Int64ObservableCounter("lockd.audit.lost", metric.WithUnit("{record}"),
		metric.WithDescription("Records of the audit log that could not be written."),
		metric.WithInt64Callback(func(_ context.Context, o metric.Int64Observer) error {
			o.Observe(l.Lost())
			return nil
		}))
	return err
}

// Reopen opens the file again, after it was moved away. It waits for Run.
func (l *Log) Reopen(ctx context.Context) error {
	answer := make(chan error, 1)
	select {
	case l.reopen <- answer:
		return <-answer
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *Log) open() (io.WriteCloser, error) {
	if l.path == Stderr {
		return keepOpen{os.Stderr}, nil
	}
	return os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, fileMode)
}

type keepOpen struct{ io.Writer }

// Close implements io.Closer.
func (keepOpen) Close() error { return nil }

// Run writes until ctx ends, and then what still waits.
func (l *Log) Run(ctx context.Context, log *slog.Logger) {
	w := &writer{l: l, log: log}
	for {
		select {
		case r := <-l.records:
			w.write(r)
			if len(l.records) == 0 {
				w.flush()
			}
		case answer := <-l.reopen:
			w.flush()
			next, err := l.open()
			if err == nil {
				err = l.file.Close()
				l.file = next
			}
			answer <- err
		case <-ctx.Done():
			for len(l.records) > 0 {
				w.write(<-l.records)
			}
			w.flush()
			if err := l.file.Close(); err != nil {
				log.Error("the audit log may lack its end", "path", l.path, "error", err)
			}
			return
		}
	}
}

type writer struct {
	l     *Log
	lines []byte // that wait to be written together, each with its end
	torn  bool   // the file ends within a line
	log   *slog.Logger
	told  time.Time
	known int64 // lost, when it was told
}

func (w *writer) write(record any) {
	line, err := json.Marshal(record)
	if err != nil {
		w.l.lost.Add(1)
		w.tell(err)
		return
	}
	w.lines = append(appendPlain(w.lines, line), '\n')
	if len(w.lines) >= linesMax {
		w.flush()
	}
}

// appendPlain appends JSON without characters that could steer a terminal. Such characters stand in strings only, so they can be escaped.
func appendPlain(b, line []byte) []byte {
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

// flush writes the lines, or gives them up: a full disk may have room for later ones.
func (w *writer) flush() {
	var err error
	if w.torn {
		_, err = w.l.file.Write([]byte{'\n'})
		w.torn = err != nil
	}
	written := 0
	if err == nil {
		written, err = w.l.file.Write(w.lines)
	}
	if err != nil {
		w.l.lost.Add(int64(bytes.Count(w.lines[written:], []byte{'\n'})))
		w.torn = w.torn || written > 0 && w.lines[written-1] != '\n'
	}
	w.lines = w.lines[:0]
	w.tell(err)
}

// tell warns now and then that records were lost; err is why, if that is known.
func (w *writer) tell(err error) {
	lost := w.l.Lost()
	if lost == w.known || time.Since(w.told) < tellEvery {
		return
	}
	w.known, w.told = lost, time.Now()
	if err == nil {
		err = errors.New("they came faster than they could be written")
	}
	w.log.Warn("records of the audit log were lost", "lost", lost, "path", w.l.path, "error", err)
}
