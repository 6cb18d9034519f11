package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// A Badger table ends with a footer that consists of the index, the index length, the index
// checksum and the checksum length. Both lengths are 4-byte big-endian integers.
const (
	lengthFieldBytes = 4
	// maxChecksumBytes is the largest encoded checksum: two fields, each with a tag and a varint.
	maxChecksumBytes = 2 * (1 + binary.MaxVarintLen64)
)

// checkTables validates the footer of every table in the manifest. Badger uses a footer without
// validating it, in a background goroutine. An invalid footer, as in a truncated file, would cause
// an unrecoverable panic at every start.
func checkTables(o badger.Options) error {
	f, err := os.Open(filepath.Join(o.Dir, badger.ManifestFilename))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	manifest, _, err := badger.ReplayManifestFile(f, o.ExternalMagicVersion, o)
	if err := f.Close(); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("%s: %w", badger.ManifestFilename, err)
	}
	for id := range manifest.Tables {
		if err := checkTable(table.NewFilename(id, o.Dir)); err != nil {
			return err
		}
	}
	return nil
}

func checkTable(path string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	errFooter := fmt.Errorf("table %s has an invalid footer", filepath.Base(path))
	footer := make([]byte, min(info.Size(), lengthFieldBytes+maxChecksumBytes+lengthFieldBytes))
	if _, err := f.ReadAt(footer, info.Size()-int64(len(footer))); err != nil {
		return err
	}
	if len(footer) < 2*lengthFieldBytes {
		return errFooter
	}
	rest := footer[:len(footer)-lengthFieldBytes]
	checksumLen := binary.BigEndian.Uint32(footer[len(rest):])
	if checksumLen == 0 || int64(checksumLen) > int64(len(rest)-lengthFieldBytes) ||
		!isChecksum(rest[len(rest)-int(checksumLen):]) {
		return errFooter
	}
	rest = rest[:len(rest)-int(checksumLen)]
	indexLen := int64(binary.BigEndian.Uint32(rest[len(rest)-lengthFieldBytes:]))
	if indexLen == 0 || indexLen > info.Size()-2*lengthFieldBytes-int64(checksumLen) {
		return errFooter
	}
	return nil
}

// isChecksum reports whether b is a valid Badger checksum message. The message contains the
// algorithm, which is 1 or is omitted for 0, and the checksum value.
func isChecksum(b []byte) bool {
	const algorithmTag, valueTag = 1 << 3, 2 << 3 // protobuf tags of varint fields
	for len(b) > 0 {
		tag := b[0]
		v, n := binary.Uvarint(b[1:])
		if n <= 0 || (tag != valueTag && (tag != algorithmTag || v > 1)) {
			return false
		}
		b = b[1+n:]
	}
	return true
}
