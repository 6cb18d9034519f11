package wire

import (
	"errors"

	"github.com/lockd/lockd/session"
)

// MaxMetadata is the maximum size of encoded metadata in bytes.
const MaxMetadata = session.MaxMetadata

// Metadata is the recommended format for the metadata of sessions, holds and waits. It lets tools
// show the holder of a lock and link to its trace. The cluster treats metadata as opaque bytes.
type Metadata struct {
	Identity string       `wire:"1024"` // user-supplied description of the client
	Host     string       `wire:"256"`  // host name
	PID      uint64       // process ID; 0 if none
	Trace    TraceContext // trace context of the requesting span

	// Program is the name of the client's program, without its directory or arguments.
	Program string `wire:"256" optional:"true"`
	// Candidate is true for a request that campaigns in an election, or is that of a pool's member.
	// Its wait is not contention.
	Candidate bool `optional:"true"`
	// Finished is true for a lease that only keeps the lock of finished work unavailable, so that
	// its expiry is not an interruption. It occurs in stored records; clients use min_hold instead.
	Finished bool `optional:"true"`
}

var metadataSchema = schemaFor[Metadata]()

// Encode returns the encoding of m. If a field is too long, the error names that field.
func (m *Metadata) Encode() ([]byte, error) {
	const overhead = 24 // exceeds the size of the headers and the fixed fields
	b := m.appendTo(make([]byte, 0, overhead+len(m.Identity)+len(m.Host)+len(m.Trace)+len(m.Program)))
	if err := metadataSchema.validate(b, "Metadata"); err != nil {
		return nil, err
	}
	return b, nil
}

// DecodeMetadata decodes b. Clients may use other metadata formats, so callers should tolerate an
// error.
func DecodeMetadata(b []byte) (m Metadata, err error) {
	if len(b) > MaxMetadata {
		return m, errors.New("wire: metadata too large")
	}
	if err := metadataSchema.validate(b, "Metadata"); err != nil {
		return m, err
	}
	m.decodeFrom(b)
	return m, nil
}

// Positions of fields in the encoding of Metadata.
const (
	traceField     = 3
	candidateField = 5
)

// seekMetadata returns a cursor at a field of encoded metadata, or false if it has no such field.
func seekMetadata(b []byte, field uint64) (cursor, bool) {
	c := cursor{body: b}
	n, ok := c.readLength(arrayFormats)
	ok = ok && n > field
	for range field {
		ok = ok && c.skip(0) == ""
	}
	return c, ok
}

// MetadataTrace returns the field Trace of encoded metadata, or nil. Unlike [DecodeMetadata], it
// does not allocate, and its result aliases b.
func MetadataTrace(b []byte) TraceContext {
	c, ok := seekMetadata(b, traceField)
	n, _ := c.readLength(binFormats)
	trace, _ := c.readBytes(n)
	if !ok || len(trace) != traceContextLen {
		return nil
	}
	return trace
}

// IsCandidate returns the field Candidate of encoded metadata, without allocating.
func IsCandidate(b []byte) bool {
	c, ok := seekMetadata(b, candidateField)
	value, _ := c.readByte()
	return ok && value == formatTrue
}
