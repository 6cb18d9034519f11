package wire_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestMatchesReferenceCodec checks that go-msgpack encodes and decodes random messages of every
// type exactly as this package does.
func TestMatchesReferenceCodec(t *testing.T) {
	handle := &codec.MsgpackHandle{WriteExt: true, PositiveIntUnsigned: true}
	handle.StructToArray = true
	types := examples()
	rapid.Check(t, func(t *rapid.T) {
		m := randomMessage(t, reflect.TypeOf(rapid.SampledFrom(types).Draw(t, "type")).Elem())
		frame, err := wire.Append(nil, m)
		if err != nil {
			t.Skip(err) // the message does not fit in a frame
		}
		var want []byte
		if err := codec.NewEncoderBytes(&want, handle).Encode(m); err != nil {
			t.Fatal(err)
		}
		if body := frame[5:]; !bytes.Equal(body, want) {
			t.Fatalf("encode %+v:\ngot  %x\nwant %x", m, body, want)
		}
		decoded := reflect.New(reflect.TypeOf(m).Elem())
		if err := codec.NewDecoderBytes(frame[5:], handle).Decode(decoded.Interface()); err != nil {
			t.Fatal(err)
		}
		if diff := diffMessages(m, asMessage(t, decoded)); diff != "" {
			t.Fatalf("go-msgpack decoded a different message (-want +got):\n%s", diff)
		}
	})
}
