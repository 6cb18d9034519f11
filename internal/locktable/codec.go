package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// An encoded command starts with a version byte, a kind byte and the leader's timestamp. The
// timestamp has a fixed size of 8 bytes, so that the leader can set it in place.
const (
	// CommandVersion is the version of the command encoding. This build reads and writes no other
	// version.
	CommandVersion = 1

	stampOffset = 2
	bodyOffset  = stampOffset + 8
)

// kindWithAccount marks a command that has an Account. The account follows the timestamp, and is
// followed by the actual kind and the body of the command.
const kindWithAccount kind = 21

// ErrCommand is returned by [Decode] and [Table.Apply] if the data is malformed or has an
// unsupported version.
var ErrCommand = errors.New("malformed command")

// Encode returns the encoding of cmd for the Raft log.
func Encode(cmd Command) []byte {
	b := make([]byte, bodyOffset, 192)
	b[0] = CommandVersion
	head := cmd.header()
	SetStamp(b, head.Stamp)
	kindAt := 1 // each prefix ends with the kind of what follows it
	if head.For != nil {
		b[kindAt] = byte(kindWithAccount)
		b = append(appendAccount(b, head.For), 0)
		kindAt = len(b) - 1
	}
	if head.Options != nil {
		b[kindAt] = byte(kindWithOptions)
		b = append(appendOptions(b, head.Options), 0)
		kindAt = len(b) - 1
	}
	b[kindAt] = byte(cmd.kind())
	return cmd.appendTo(b)
}

// SetStamp sets the timestamp of an encoded command in place. The leader calls it on every command
// that it proposes.
func SetStamp(command []byte, stamp time.Duration) {
	binary.BigEndian.PutUint64(command[stampOffset:bodyOffset], uint64(max(stamp, 0)))
}

// Decode decodes a command. Strings in the result are copies, but byte slices alias data. For any
// input, Decode allocates at most a constant plus a small multiple of len(data).
func Decode(data []byte) (Command, error) {
	d := &decoder{reader: reader{intern: func(name []byte) string { return string(name) }}}
	return d.decode(data)
}

// decoder holds a reusable value for each frequent kind of command, so that Apply does not allocate
// to decode it. Large values are allocated on first use, because [Decode] needs only one.
type decoder struct {
	acquire *Acquire
	release *Release
	cancel  *Cancel
	tick    Tick
	keys    *UpdateKeys // always guarded
	options *Options
	account Account
	reader  reader
}

// decodable is a command that can decode its own body.
type decodable interface {
	Command
	read(r *reader)
}

func (d *decoder) decode(data []byte) (Command, error) {
	if len(data) < bodyOffset {
		return nil, fmt.Errorf("%w: only %d bytes", ErrCommand, len(data))
	}
	if data[0] != CommandVersion {
		return nil, fmt.Errorf("%w: unsupported version %d", ErrCommand, data[0])
	}
	stamp := binary.BigEndian.Uint64(data[stampOffset:])
	if stamp > uint64(Forever) {
		return nil, fmt.Errorf("%w: kind %d: timestamp %d is out of range", ErrCommand, data[1], stamp)
	}
	head := Header{Stamp: time.Duration(stamp)}
	r := &d.reader
	r.Cursor = session.NewCursor(data[bodyOffset:])
	k := kind(data[1])
	if k == kindWithAccount {
		r.account(&d.account)
		head.For, k = &d.account, kind(r.Byte())
	}
	if k == kindWithOptions {
		if err := readOptions(&r.Cursor, lazy(&d.options)); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCommand, err)
		}
		head.Options, k = d.options, kind(r.Byte())
	}
	if int(k) >= len(commandTypes) || commandTypes[k].decodeTarget == nil {
		return nil, fmt.Errorf("%w: unknown kind %d", ErrCommand, k)
	}
	cmd := commandTypes[k].decodeTarget(d)
	cmd.read(r)
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: kind %d: %w", ErrCommand, k, err)
	}
	*cmd.header() = head
	switch extended := cmd.(type) {
	case acquireWithOptions:
		return extended.Acquire, nil
	case acquireWithMinHold:
		return extended.Acquire, nil
	case delayedRelease:
		return extended.ReleaseLease, nil
	case guardedKeys:
		return extended.UpdateKeys, nil
	}
	return cmd, nil
}

// reader decodes the fields that are common to several commands.
type reader struct {
	session.Cursor
	intern func([]byte) string // converts a lock name to a string
}

// maxFieldLen is the maximum length of any byte string in an encoded command. The stricter limits
// of individual fields are checked when the command is applied.
const maxFieldLen = 1 << 20

func (r *reader) bytes() []byte { return r.Bytes(maxFieldLen) }

func (r *reader) name() string { return r.intern(r.bytes()) }

func (r *reader) request(req *Request) {
	req.Session = r.Ref()
	req.Seq = r.Uint64()
	req.Acked = r.Uint64()
	req.Seen = req.Seen[:0]
	for range r.Uint(MaxAckedWaiters) {
		req.Seen = append(req.Seen, r.Uint64())
	}
}

func appendRequest(b []byte, req *Request) []byte {
	b = session.AppendRef(b, req.Session)
	b = binary.AppendUvarint(b, req.Seq)
	b = binary.AppendUvarint(b, req.Acked)
	b = binary.AppendUvarint(b, uint64(len(req.Seen)))
	for _, seq := range req.Seen {
		b = binary.AppendUvarint(b, seq)
	}
	return b
}
