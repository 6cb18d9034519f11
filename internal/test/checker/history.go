package checker

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// History holds the records of all client processes in a run.
type History struct {
	Operations []Operation // sorted by Call
	Frames     []Frame     // sorted by Time
}

// Frame is a protocol message on a client connection.
type Frame struct {
	Process  string
	Conn     uint64 // connection ID, unique within the process
	Time     int64  // just before the send, or just after the receive
	Outbound bool   // sent by the client
	Message  wire.Message
}

// Read reads and merges files written by Recorders. A process may have several files. Read ignores
// a truncated line at the end of a file or directly before the next process header.
func Read(files ...string) (*History, error) {
	h := &History{}
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("checker: %w", err)
		}
		if err := errors.Join(h.read(f), f.Close()); err != nil {
			return nil, fmt.Errorf("checker: read %s: %w", path, err)
		}
	}
	h.sort()
	return h, nil
}

func (h *History) sort() {
	slices.SortStableFunc(h.Operations, func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortStableFunc(h.Frames, func(a, b Frame) int { return cmp.Compare(a.Time, b.Time) })
}

// read adds the records in src to h.
func (h *History) read(src io.Reader) error {
	p := &historyParser{h: h, pending: map[uint64]int{}}
	var truncatedErr error
	err := eachLine(src, func(lineNum int, line string, complete bool) error {
		if name, ok := strings.CutPrefix(line, "process "); ok {
			process, err := strconv.Unquote(name)
			if err == nil {
				p.process, truncatedErr = process, nil
				clear(p.pending)
			}
			return nil
		}
		if truncatedErr != nil {
			return truncatedErr
		}
		err := p.parseLine(line)
		if err != nil {
			truncatedErr = fmt.Errorf("line %d: %w", lineNum, err)
		}
		return nil
	})
	return err
}

// historyParser holds the state for parsing one file.
type historyParser struct {
	h       *History
	process string
	pending map[uint64]int // index in h.Operations of each unfinished operation
}

func (p *historyParser) parseLine(line string) error {
	recordType, rest, _ := strings.Cut(line, " ")
	idText, rest, _ := strings.Cut(rest, " ")
	timeText, rest, _ := strings.Cut(rest, " ")
	id, err := strconv.ParseUint(idText, 10, 64)
	if err != nil {
		return err
	}
	at, err := strconv.ParseInt(timeText, 10, 64)
	if err != nil {
		return err
	}
	switch recordType {
	case ">", "<":
		return p.parseFrame(id, at, recordType == ">", rest)
	case "begin", "note", "end":
		return p.parseOperation(recordType, id, at, rest)
	default:
		return fmt.Errorf("unknown record type in line %q", line)
	}
}

func (p *historyParser) parseFrame(conn uint64, at int64, out bool, text string) error {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return err
	}
	if len(b) < frameHeaderSize || int(binary.BigEndian.Uint32(b))+4 != len(b) {
		return errors.New("invalid frame length")
	}
	m, err := wire.Decode(wire.Type(b[4]), b[frameHeaderSize:])
	if err != nil {
		return err
	}
	p.h.Frames = append(p.h.Frames, Frame{Process: p.process, Conn: conn, Time: at, Outbound: out, Message: m})
	return nil
}

func (p *historyParser) parseOperation(recordType string, id uint64, at int64, text string) error {
	var o Operation
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return err
	}
	o.Process = p.process
	o.ID = id
	o.Call = at
	if recordType == "end" {
		i, ok := p.pending[id]
		if !ok {
			return fmt.Errorf("end of operation %d has no matching begin", id)
		}
		delete(p.pending, id)
		o.Call, o.Return = p.h.Operations[i].Call, at
		p.h.Operations[i] = o
		return nil
	}
	if recordType == "note" {
		o.Return, o.Outcome = at, OK
	} else {
		p.pending[id] = len(p.h.Operations)
	}
	p.h.Operations = append(p.h.Operations, o)
	return nil
}
