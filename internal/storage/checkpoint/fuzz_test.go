package checkpoint_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// FuzzStream decodes arbitrary bytes as a snapshot stream.
func FuzzStream(f *testing.F) {
	_, small := sampleStream(f, newModel().apply(1, put("a", "b")))
	_, larger := sampleStream(f, newModel().step(3))
	f.Add(small)
	f.Add(larger)
	f.Add(small[:len(small)-1])
	f.Add(append(bytes.Clone(small), 0))
	f.Add([]byte("lockdsnp\x01\x00\x00\x00\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, stream []byte) { checkStream(t, stream) })
}

func checkStream(t *testing.T, stream []byte) {
	head, err := checkpoint.Verify(bytes.NewReader(stream))
	if err != nil {
		if !errors.Is(err, checkpoint.ErrBadStream) {
			t.Fatalf("Verify: got error %v, want ErrBadStream", err)
		}
		return
	}
	s := mustLoad(t, checkpoint.OpenMemory(&checkpoint.Media{}))
	staged := mustRestore(t, s, head.SnapshotMeta, stream)
	if records, err := load(staged); err != nil || len(records) != head.Count {
		t.Fatalf("loaded %d records, want %d; error: %v", len(records), head.Count, err)
	}
}

// FuzzBlock decodes a stream whose only block has arbitrary contents and valid checksums.
func FuzzBlock(f *testing.F) {
	_, stream := sampleStream(f, newModel().apply(1, put("a", "b"), put("c", "")))
	const footerBytes, blockHeaderBytes = 16, 8
	body := stream[len(stream)-footerBytes-7 : len(stream)-footerBytes] // two records
	prefix := stream[:len(stream)-footerBytes-len(body)-blockHeaderBytes]
	f.Add(body)
	f.Add([]byte{})
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 'a'})
	f.Add([]byte{0, 0})
	f.Add([]byte{1, 1, 'm', 'x'})
	f.Fuzz(func(t *testing.T, records []byte) {
		crcTable := crc32.MakeTable(crc32.Castagnoli)
		b := binary.LittleEndian.AppendUint32(bytes.Clone(prefix), uint32(len(records)))
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(records, crcTable))
		b = append(append(b, records...), 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0)
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crcTable))
		if bytes.Equal(records, body) != bytes.Equal(b, stream) {
			t.Fatal("test framing does not match the stream format")
		}
		checkStream(t, b)
	})
}

// TestStreamCorruptionIsDetected truncates a stream at every offset and flips each of its bits.
func TestStreamCorruptionIsDetected(t *testing.T) {
	_, stream := sampleStream(t, newModel().apply(1, put("a", "b"), put("c", "")))
	if _, err := checkpoint.Verify(bytes.NewReader(stream)); err != nil {
		t.Fatal(err)
	}
	for i := range stream {
		if _, err := checkpoint.Verify(bytes.NewReader(stream[:i])); !errors.Is(err, checkpoint.ErrBadStream) {
			t.Errorf("truncated at byte %d: got error %v, want ErrBadStream", i, err)
		}
		for bit := range 8 {
			bad := bytes.Clone(stream)
			bad[i] ^= 1 << bit
			if _, err := checkpoint.Verify(bytes.NewReader(bad)); !errors.Is(err, checkpoint.ErrBadStream) {
				t.Errorf("flipped bit %d of byte %d: got error %v, want ErrBadStream", bit, i, err)
			}
		}
	}
}
