package checker

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// Killing a process in the middle of a write loses only its last line.
func TestReadTruncatedHistory(t *testing.T) {
	tier.Full(t)
	var b bytes.Buffer
	r := NewRecorder(&b, "one")
	p := r.Begin(Operation{Kind: Acquire, Keys: []string{"a b", "\n"}, Mode: Exclusive})
	p.End(OK, "", func(o *Operation) { o.Token, o.ValidUntil = 7, 9 })
	r.Begin(Operation{Kind: Release, Keys: []string{"a b"}, Token: 7})
	r.Note(Operation{Kind: Lost, Keys: []string{"a b"}, Token: 7})
	data := b.String()
	last := strings.LastIndex(strings.TrimSuffix(data, "\n"), "\n") + 1
	for size := last; size < len(data); size++ {
		path := filepath.Join(t.TempDir(), "history")
		if err := os.WriteFile(path, []byte(data[:size]+"\nprocess \"two\"\nbegin 1 5 {\"kind\":\"query\"}\n"),
			0o600); err != nil {
			t.Fatal(err)
		}
		h, err := Read(path)
		if err != nil {
			t.Fatalf("truncated at byte %d: %v", size, err)
		}
		if len(h.Operations) < 3 || len(h.Operations) > 4 {
			t.Fatalf("truncated at byte %d: got %d operations, want 3 or 4", size, len(h.Operations))
		}
		for _, o := range h.Operations {
			switch {
			case o.Process == "two" && (o.Kind != Query || o.End() != forever):
				t.Errorf("truncated at byte %d: got %v, want an unfinished query", size, &o)
			case o.Kind == Acquire &&
				(o.Token != 7 || o.ValidUntil != 9 || o.Outcome != OK || o.Return < o.Call || o.Keys[1] != "\n"):
				t.Errorf("truncated at byte %d: got %v, want the completed acquire", size, &o)
			case o.Kind == Release && (o.Outcome != Unknown || o.End() != forever):
				t.Errorf("truncated at byte %d: got %v, want an unfinished release", size, &o)
			}
		}
	}
}

func TestReadRejectsMalformedHistory(t *testing.T) {
	tier.Full(t)
	for _, text := range []string{
		"process \"a\"\nbegin 1 2 {\nbegin 3 4 {}\n", // truncated line followed by more records
		"process \"a\"\nend 1 2 {}\nend 1 2 {}\n",
		"process \"a\"\n> 1 2 AAAA\n> 1 2 AAAA\n",
		"process \"a\"\nnonsense 1 2\nnonsense 1 2\n",
	} {
		path := filepath.Join(t.TempDir(), "history")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if h, err := Read(path); err == nil {
			t.Errorf("Read of %q = %+v, want an error", text, h)
		}
	}
}

// The applied log covers three runs of a node, each of which was killed in the middle of a line.
func TestReadTruncatedAppliedLog(t *testing.T) {
	tier.Full(t)
	path := filepath.Join(t.TempDir(), "applied")
	for run := range uint64(3) {
		a, err := OpenEntryRecorder(path, "n1")
		if err != nil {
			t.Fatal(err)
		}
		a.UseClock(func() int64 { return 77 })
		for i := range uint64(4) {
			a.Applied(lockd.Entry{
				Index:   10*run + i,
				Term:    run,
				Token:   i,
				Command: []byte{1, 2, 3, byte(i)},
				Hash:    [16]byte{15: 1},
			})
		}
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, info.Size()-3-int64(run)*15); err != nil {
			t.Fatal(err)
		}
	}
	appliedLog, err := ReadAppliedLog(path)
	if err != nil {
		t.Fatal(err)
	}
	if len(appliedLog.Entries) != 9 || appliedLog.Node != "n1" {
		t.Fatalf("got %d entries from node %s, want 9 from n1", len(appliedLog.Entries), appliedLog.Node)
	}
	for i, e := range appliedLog.Entries {
		run, n := uint64(i/3), uint64(i%3)
		if e.Index != 10*run+n || e.Term != run || e.Token != n || len(e.Command) != 4 ||
			e.Command[3] != byte(n) || e.Hash[15] != 1 || e.At != 77 {
			t.Errorf("entry %d = %+v, which differs from the recorded entry", i, e)
		}
	}
	for _, text := range []string{
		"node \"a\"\n1 2 3\n1 2 3\n",                   // truncated line in the middle of a run
		"1 1 1 1 00000000000000000000000000000000 .\n", // no node header
		"node \"a\"\nnode \"b\"\n",
	} {
		if a, err := readAppliedLog(strings.NewReader(text)); err == nil {
			t.Errorf("readAppliedLog(%q) = %+v, want an error", text, a)
		}
	}
}

// A recordingConn reassembles frames however the stream is fragmented, and never records
// credentials.
func TestRecordingConn(t *testing.T) {
	tier.Full(t)
	var b bytes.Buffer
	r := NewRecorder(&b, "one")
	local, remote := net.Pipe()
	c := &recordingConn{Conn: local, r: r, id: 4}
	var stream []byte
	for _, m := range []wire.Message{
		&wire.Hello{
			Magic: wire.Magic, MinVersion: 1, MaxVersion: 1, Role: wire.RoleClient, Credential: []byte("secret"),
		},
		&wire.KeepAlive{Session: wire.Ref{Index: 3}, Number: 1}, &wire.Get{ID: 5, Name: "x"},
	} {
		var err error
		if stream, err = wire.Append(stream, m); err != nil {
			t.Fatal(err)
		}
	}
	go func() {
		for i := range stream {
			_, _ = remote.Write(stream[i : i+1])
		}
		_, _ = io.Copy(io.Discard, remote)
	}()
	if _, err := io.ReadFull(c, make([]byte, len(stream))); err != nil {
		t.Fatal(err)
	}
	for part := range [3][]byte{} {
		if _, err := c.Write(stream[part*len(stream)/3 : (part+1)*len(stream)/3]); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "history")
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	h, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	in, out := 0, 0
	for _, f := range h.Frames {
		switch f.Message.(type) {
		case *wire.KeepAlive, *wire.Get:
			if f.Outbound {
				out++
			} else {
				in++
			}
		default:
			t.Errorf("recorded unexpected message %T", f.Message)
		}
	}
	if in != 2 || out != 2 || r.Err() != nil {
		t.Errorf("got %d inbound and %d outbound frames, want 2 each", in, out)
	}
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("full") }

func TestRecorderReportsWriteError(t *testing.T) {
	tier.Full(t)
	if r := NewRecorder(failingWriter{}, "one"); r.Err() == nil {
		t.Error("Err = nil after a failed write, want an error")
	}
}

func TestDoneMapsErrorToOutcome(t *testing.T) {
	tier.Full(t)
	for _, c := range []struct {
		err  error
		want Outcome
	}{
		{nil, OK},
		{&client.Error{Known: true, Err: client.ErrNotAcquired}, Rejected},
		{&client.Error{Err: client.ErrUnavailable}, Unknown},
		{errors.New("?"), Unknown},
	} {
		var b bytes.Buffer
		r := NewRecorder(&b, "one")
		r.Begin(Operation{Kind: Release}).Done(c.err)
		path := filepath.Join(t.TempDir(), "history")
		if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		if h, err := Read(path); err != nil || h.Operations[0].Outcome != c.want {
			t.Errorf("wrong outcome for error %v: Read = %+v, %v", c.err, h, err)
		}
	}
}

// Too little activity is a violation, and so is a fault that never took effect.
func TestMinimumActivity(t *testing.T) {
	tier.Full(t)
	s := newGenerator(t, 1, 6, 3).run(numOperations)
	for name, o := range map[string]Options{
		"operations": {Minimum: Minimum{Operations: numOperations + 1}},
		"grants":     {Minimum: Minimum{Grants: numOperations}},
		"writes":     {Minimum: Minimum{Writes: numOperations}},
		"searches":   {Minimum: Minimum{SearchedLocks: 1000}},
		"kinds":      {Minimum: Minimum{Kinds: map[Kind]int64{SetValue: 1}}},
		"faults":     {Faults: map[string]int64{"kill": 3, "pause": 0}},
	} {
		result, err := Check(s.history, s.appliedLogs, o)
		if err != nil {
			t.Fatal(err)
		}
		if result.ViolationCount != 1 || result.Violations[0].Check != "traffic" {
			t.Errorf("too few %s: got %v, want one traffic violation", name, result.Err())
		}
	}
	if result, err := Check(&History{}, nil, Options{}); err != nil || result.ViolationCount == 0 {
		t.Errorf("Check without applied logs = %+v, %v; want a violation", result, err)
	}
}

// A search that times out is a violation.
func TestSearchTimeout(t *testing.T) {
	tier.Full(t)
	s := newGenerator(t, 1, 6, 3).run(numOperations)
	result, err := Check(s.history, s.appliedLogs, Options{SearchTimeout: time.Nanosecond, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if result.ViolationCount == 0 || result.Violations[0].Check != "search" ||
		!strings.Contains(result.Violations[0].Text, "timed out") {
		t.Errorf("got %v, want a search timeout violation", result.Err())
	}
}

// Lost updates at an unfenced resource are counted but are not violations. Here a paused holder
// overwrites the next holder's update.
func TestUnfencedResource(t *testing.T) {
	tier.Full(t)
	write := func(process string, call int64, token, previous, writeSeq uint64) Operation {
		return Operation{
			Process:  process,
			Kind:     Write,
			Keys:     []string{"r"},
			Token:    token,
			Previous: previous,
			WriteSeq: writeSeq,
			Call:     call,
			Return:   call + 1,
			Outcome:  OK,
		}
	}
	ops := []Operation{write("a", 1, 1, 0, 1), write("b", 3, 2, 1, 2), write("a", 5, 1, 1, 3), write("b", 7, 2, 2, 4)}
	r := &report{countByCheck: map[string]int{}}
	if checkFencing(ops, []string{"r"}, r); r.LostUpdates != 1 || r.ViolationCount != 0 {
		t.Errorf("got %d lost updates and %d violations, want 1 and 0", r.LostUpdates, r.ViolationCount)
	}
	r = &report{countByCheck: map[string]int{}}
	if checkFencing(ops, nil, r); r.ViolationCount != 2 {
		t.Errorf("got %d violations, want 2 (the lost update and the stale token)", r.ViolationCount)
	}
}

// A session that expires long after its TTL is a violation only if ExpirySlack is set.
func TestLateExpiry(t *testing.T) {
	tier.Full(t)
	s := newGenerator(t, 3, 6, 3).run(numOperations)
	planted := false
	for i := range s.appliedLogs[0].Entries {
		if formatCommand(s.appliedLogs[0].Entries[i].Command)[:2] == "Ex" {
			s.forEachCopy(s.appliedLogs[0].Entries[i].Index, func(e *Entry) { e.At += int64(time.Minute) })
			planted = true
		}
	}
	for slack, want := range map[time.Duration]bool{0: false, 10 * time.Second: true} {
		result, err := Check(s.history, s.appliedLogs, Options{ExpirySlack: slack})
		if err != nil {
			t.Fatal(err)
		}
		if !planted || result.ViolationCount > 0 != want {
			t.Errorf("slack %v: got %v, want violation = %t", slack, result.Err(), want)
		}
	}
}

// A failed search writes an HTML visualization.
func TestSearchVisualization(t *testing.T) {
	tier.Full(t)
	dir := t.TempDir()
	h := &History{Operations: []Operation{
		{
			Process:    "a",
			ID:         1,
			Kind:       Acquire,
			Keys:       []string{"x"},
			Mode:       Exclusive,
			Token:      1,
			Call:       1,
			Return:     2,
			ValidUntil: 100,
			Outcome:    OK,
		},
		{
			Process:    "b",
			ID:         2,
			Kind:       Acquire,
			Keys:       []string{"x"},
			Mode:       Exclusive,
			Token:      2,
			Call:       3,
			Return:     4,
			ValidUntil: 100,
			Outcome:    OK,
		},
		{Process: "a", ID: 3, Kind: Release, Keys: []string{"x"}, Token: 1, Call: 5, Return: 6, Outcome: OK},
	}}
	r := &report{countByCheck: map[string]int{}}
	if err := checkLinearizability(h, nil, Options{Dir: dir}, r); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "search-1.html"))
	if err != nil || r.ViolationCount != 1 || !bytes.Contains(page, []byte("b#2 acquire x token 2")) {
		t.Errorf("got %d violations, a %d-byte visualization and error %v; want 1 violation and a page that shows b#2",
			r.ViolationCount, len(page), err)
	}
}

// BenchmarkCheck checks a million operations on a thousand locks.
func BenchmarkCheck(b *testing.B) {
	const n = 1_000_000
	s := newGenerator(b, 1, 50, 1000).run(n)
	b.ResetTimer()
	for b.Loop() {
		result, err := Check(s.history, s.appliedLogs, Options{})
		if err != nil {
			b.Fatal(err)
		}
		if result.ViolationCount > 0 {
			b.Fatal(result.Err())
		}
	}
	b.ReportMetric(n*float64(b.N)/b.Elapsed().Seconds(), "operations/s")
	b.ReportMetric(float64(len(s.history.Frames)), "frames")
}
