package wire_test

import (
	"bytes"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
)

// BenchmarkEncode measures encoding and validating common messages.
func BenchmarkEncode(b *testing.B) {
	for _, m := range commonMessages() {
		b.Run(m.Type().String(), func(b *testing.B) {
			size := len(encodeFrame(b, m))
			buf := make([]byte, 0, 4096)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := wire.Append(buf, m); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkDecode measures validating and decoding common messages.
func BenchmarkDecode(b *testing.B) {
	for _, m := range commonMessages() {
		b.Run(m.Type().String(), func(b *testing.B) {
			buf := encodeFrame(b, m)
			b.SetBytes(int64(len(buf)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := wire.Decode(m.Type(), buf[5:]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkStream measures writing common messages to a stream and reading them back, in batches of
// 100.
func BenchmarkStream(b *testing.B) {
	const batch = 100
	for _, m := range commonMessages() {
		b.Run(m.Type().String(), func(b *testing.B) {
			var stream bytes.Buffer
			w, r := frames.NewWriter(&stream), wire.NewReader(&stream, wire.MaxFrameSize)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if err := w.Write(m); err != nil {
					b.Fatal(err)
				}
				if n%batch < batch-1 {
					continue
				}
				if err := w.Flush(); err != nil {
					b.Fatal(err)
				}
				for range batch {
					if _, err := r.Read(); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

// commonMessages returns the messages that make up most of the traffic.
func commonMessages() (messages []wire.Message) {
	for _, m := range examples() {
		switch m.Type() {
		case wire.TypeAcquire, wire.TypeRelease, wire.TypeReply, wire.TypeKeepAlive, wire.TypeKeepAliveResponse:
			messages = append(messages, m)
		default:
		}
	}
	return messages
}
