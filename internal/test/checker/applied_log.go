package checker

import (
	"bufio"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/lockd/lockd/lockd"
)

// EntryRecorder records the log entries that a node applies. Set lockd.Config.Applied to its
// Applied method. Each entry is recorded with a single write, so killing the node loses no entry
// that it has acknowledged to a client.
type EntryRecorder struct {
	clock func() int64

	mu   sync.Mutex // guards the fields below
	file *os.File
	line []byte
	err  error
}

// OpenEntryRecorder returns an EntryRecorder for the named node. It appends to the file at path,
// preserving the records of earlier runs of the node.
func OpenEntryRecorder(path, node string) (*EntryRecorder, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("checker: %w", err)
	}
	a := &EntryRecorder{clock: Now, file: f}
	// Start with a newline, because the previous run may have left a partial line.
	if _, err := fmt.Fprintf(f, "\nnode %q\n", node); err != nil {
		return nil, fmt.Errorf("checker: %w", errors.Join(err, f.Close()))
	}
	return a, nil
}

// UseClock replaces [Now] as the EntryRecorder's clock, for use in simulations. It must be called
// before any other method.
func (a *EntryRecorder) UseClock(clock func() int64) { a.clock = clock }

// Applied records an entry. It is safe for concurrent use.
func (a *EntryRecorder) Applied(e lockd.Entry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := appendEntry(a.line[:0], &Entry{Entry: e, At: a.clock()})
	a.line = b
	if _, err := a.file.Write(b); err != nil && a.err == nil {
		a.err = fmt.Errorf("checker: write applied log: %w", err)
	}
}

// Close closes the file. The returned error includes the first write error, if any.
func (a *EntryRecorder) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return errors.Join(a.err, a.file.Close())
}

// AppliedLog lists the entries that one node applied, in the order in which it recorded them.
// Indexes may repeat after a restart and skip ahead after a snapshot is installed.
type AppliedLog struct {
	Node    string
	Entries []Entry
}

// Entry is a log entry that a node applied.
type Entry struct {
	lockd.Entry
	At int64 // time at which the entry was applied
}

// appendEntry appends the line for e to b.
func appendEntry(b []byte, e *Entry) []byte {
	b = strconv.AppendUint(b, e.Index, 10)
	b = strconv.AppendUint(append(b, ' '), e.Term, 10)
	b = strconv.AppendInt(append(b, ' '), e.At, 10)
	b = strconv.AppendUint(append(b, ' '), e.Token, 10)
	b = hex.AppendEncode(append(b, ' '), e.Hash[:])
	b = base64.StdEncoding.AppendEncode(append(b, ' '), e.Command)
	return append(b, " .\n"...) // the period marks the line as complete
}

// ReadAppliedLog reads a file written by an [EntryRecorder]. It ignores a truncated line at the end
// of each run of the node.
func ReadAppliedLog(path string) (*AppliedLog, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("checker: %w", err)
	}
	a, err := readAppliedLog(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("checker: read applied log %s: %w", path, err)
	}
	return a, nil
}

func readAppliedLog(src io.Reader) (*AppliedLog, error) {
	a := &AppliedLog{}
	var truncatedErr error
	err := eachLine(src, func(lineNum int, line string, complete bool) error {
		switch {
		case strings.HasPrefix(line, "node "):
			name, err := strconv.Unquote(line[len("node "):])
			if err != nil || !complete {
				return nil //nolint:nilerr // the node was killed while writing the header
			}
			if a.Node != "" && a.Node != name {
				return fmt.Errorf("line %d: found a header for node %q, but earlier lines belong to node %q",
					lineNum, name, a.Node)
			}
			a.Node, truncatedErr = name, nil
			return nil
		case line == "":
			return nil
		case truncatedErr != nil:
			return truncatedErr
		}
		e, err := parseEntry(line)
		if err != nil || !complete {
			truncatedErr = fmt.Errorf("line %d: malformed entry %q is not the last line of a run: %w",
				lineNum, line, err)
			return nil
		}
		a.Entries = append(a.Entries, e)
		return nil
	})
	if err == nil && a.Node == "" {
		err = errors.New("missing node header")
	}
	return a, err
}

// eachLine calls f for each line of src, without the trailing newline. The complete argument is
// false for a final line that has no newline.
func eachLine(src io.Reader, f func(lineNum int, line string, complete bool) error) error {
	r := bufio.NewReaderSize(src, 1<<20)
	for lineNum := 1; ; lineNum++ {
		line, err := r.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if line == "" {
			return nil
		}
		text, complete := strings.CutSuffix(line, "\n")
		if err := f(lineNum, text, complete); err != nil {
			return err
		}
	}
}

var errFields = errors.New("missing or malformed fields")

func parseEntry(line string) (e Entry, err error) {
	var fields [7]string
	rest := line
	for i := range fields {
		var more bool
		fields[i], rest, more = strings.Cut(rest, " ")
		if more != (i < len(fields)-1) {
			return e, errFields
		}
	}
	if fields[6] != "." {
		return e, errFields
	}
	parseUint := func(text string) uint64 {
		n, parseErr := strconv.ParseUint(text, 10, 63)
		err = errors.Join(err, parseErr)
		return n
	}
	e.Index, e.Term = parseUint(fields[0]), parseUint(fields[1])
	e.At, e.Token = int64(parseUint(fields[2])), parseUint(fields[3])
	if n, parseErr := hex.Decode(e.Hash[:], []byte(fields[4][:min(len(fields[4]), 2*len(e.Hash))])); parseErr != nil ||
		n != len(e.Hash) {
		return e, errFields
	}
	var parseErr error
	e.Command, parseErr = base64.StdEncoding.DecodeString(fields[5])
	return e, errors.Join(err, parseErr)
}
