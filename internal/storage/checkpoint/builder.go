package checkpoint

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

const (
	builderTableBytes = 16 << 20
	builderLevel      = 6 // Badger's bottom level
	builderVersion    = 1 // Badger version of all initial records
	manifestMagic     = "Bdgr\x00\x00\x00\x08"
)

// storeBuilder creates the tables and the manifest of a new Badger store from records in key order.
// It replaces Badger's bulk writer, whose background goroutines terminate the process if they run
// out of disk space or file descriptors.
type storeBuilder struct {
	disk      *Disk
	dir       string
	table     *table.Builder
	numTables uint64 // tables written so far
}

// writeStore creates the files of a new store. It does not sync them.
func (d *Disk) writeStore(name string, head Head, records func(add func(Record) error) error) error {
	d.files.step("build", name)
	sb := &storeBuilder{disk: d, dir: d.files.path(name)}
	if err := os.Mkdir(sb.dir, 0o700); err != nil {
		return err
	}
	sb.startTable()
	defer func() { sb.table.Close() }()
	err := sb.put(headKey, head.encode(head.Installed))
	if err == nil {
		err = records(func(r Record) error { return sb.put(r.Key, r.Value) })
	}
	if err == nil {
		err = sb.finish()
	}
	return err
}

func (sb *storeBuilder) startTable() {
	o := badger.DefaultOptions(sb.dir)
	sb.table = table.NewTableBuilder(table.Options{
		TableSize:          builderTableBytes,
		BlockSize:          o.BlockSize,
		BloomFalsePositive: o.BloomFalsePositive,
		Compression:        options.None,
	})
}

func (sb *storeBuilder) put(key, value []byte) error {
	if sb.table.ReachedCapacity() {
		if err := sb.writeTable(); err != nil {
			return err
		}
		sb.table.Close()
		sb.startTable()
	}
	sb.table.Add(y.KeyWithTs(key, builderVersion), y.ValueStruct{Value: value}, 0)
	return nil
}

// writeTable writes the current table to a file.
func (sb *storeBuilder) writeTable() error {
	if err := sb.disk.checkReserve(); err != nil {
		return err
	}
	sb.numTables++
	return writeNewFile(table.NewFilename(sb.numTables, sb.dir), sb.table.Finish())
}

// finish writes the last table and a manifest that lists all tables. The manifest is a single
// Badger change set, encoded as a protobuf message.
func (sb *storeBuilder) finish() error {
	if err := sb.writeTable(); err != nil {
		return err
	}
	const changesTag, idTag, levelTag = 1<<3 | 2, 1 << 3, 3 << 3 // protobuf field tags
	var changeSet []byte
	for n := range sb.numTables {
		change := append(binary.AppendUvarint([]byte{idTag}, n+1), levelTag, builderLevel)
		changeSet = append(append(changeSet, changesTag, byte(len(change))), change...)
	}
	b := binary.BigEndian.AppendUint32([]byte(manifestMagic), uint32(len(changeSet)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(changeSet, castagnoli))
	return writeNewFile(filepath.Join(sb.dir, badger.ManifestFilename), append(b, changeSet...))
}

// writeNewFile creates a file with contents b. It does not sync the file.
func writeNewFile(path string, b []byte) error {
	w, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = w.Write(b)
	return errors.Join(err, w.Close())
}
