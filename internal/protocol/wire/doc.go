// Package wire implements the framing and message encoding of the lockd client protocol.
//
// The protocol is specified in client/README.md and client/messages.md. The tables and examples in
// those files are generated from this package, including the comments on messages and their fields.
//
// # Usage
//
// Each side of a connection uses a [Reader] to receive messages and [Append] to encode them:
//
//	r := wire.NewReader(conn, wire.MaxHelloSize)
//	m, err := r.Read()
//	...
//	buf, err = wire.Append(buf, &wire.Reply{ID: id})
//
// The caller sets deadlines on the connection. A Read that times out can be retried without losing
// data.
//
// # Encoding
//
// Messages are plain structs, which go-msgpack encodes and decodes by reflection. A new message
// therefore needs no codec code. The few messages that every acquisition sends have hand-written
// methods instead, in frequent_encode.go and frequent_decode.go.
//
// # Untrusted input
//
// Decoding never panics. Before it allocates a message, the decoder validates the body against the
// schema of its type: value types, ranges, lengths, UTF-8, element counts, nesting depth and
// trailing bytes. Decoding therefore allocates at most 32 times the size of the body plus a
// constant. A Reader buffers at most twice the data it has received, or 512 bytes if that is more.
// The encoder applies the same checks, so every encoded message can be decoded.
//
// The package does not enforce service rules, such as TTL bounds or the ban on control characters
// in lock names. The lock table does.
//
// # Compatibility
//
// A struct is encoded as an array of its fields. Later versions may append fields, but never change
// or remove them. The decoder skips unknown fields and requires all known fields that are not
// tagged as optional. Later versions may also add message types, but never change existing ones.
// A receiver rejects unknown requests and ignores other unknown messages. It recognizes a request
// by the range of its type byte; see [Unknown].
//
// Any change other than appending a field or adding a message type requires a new protocol version
// in [Hello] and [Welcome].
//
// # Concurrency
//
// A Reader must be used by one goroutine at a time. Everything else is safe for concurrent use.
package wire
