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
	filledTableBytes = 16 << 20
	filledLevel      = 6 // the last one
	filledVersion    = 1 // of every record; what is written later has a higher one
	manifestMagic    = "Bdgr\x00\x00\x00\x08"
)

// filler writes a new store of records that come in the order of their keys: badger's tables and its manifest. Badger's own writer does so on
// goroutines of its own, and ends the process when one of them finds no room or no descriptor.
type filler struct {
	disk  *Disk
	dir   string
	table *table.Builder
	made  uint64 // tables
}

// fill makes the files of a store. They are not synced.
func (d *Disk) fill(name string, head Head, records func(add func(Record) error) error) error {
	d.files.step("fill", name)
	f := &filler{disk: d, dir: d.files.path(name)}
	if err := os.Mkdir(f.dir, 0o700); err != nil {
		return err
	}
	f.begin()
	defer func() { f.table.Close() }()
	err := f.put(headKey, head.encode(head.Installed))
	if err == nil {
		err = records(func(r Record) error { return f.put(r.Key, r.Value) })
	}
	if err == nil {
		err = f.end()
	}
	return err
}

func (f *filler) begin() {
	o := badger.DefaultOptions(f.dir)
	f.table = table.NewTableBuilder(table.Options{
		TableSize: filledTableBytes, BlockSize: o.BlockSize, BloomFalsePositive: o.BloomFalsePositive, Compression: options.None,
	})
}

func (f *filler) put(key, value []byte) error {
	if f.table.ReachedCapacity() {
		if err := f.flush(); err != nil {
			return err
		}
		f.table.Close()
		f.begin()
	}
	f.table.Add(y.KeyWithTs(key, filledVersion), y.ValueStruct{Value: value}, 0)
	return nil
}

// flush writes a table.
func (f *filler) flush() error {
	if err := f.disk.room(); err != nil {
		return err
	}
	f.made++
	return write(table.NewFilename(f.made, f.dir), f.table.Finish())
}

// end writes what is left, and the manifest that names all tables: as a record of badger's, which is a message of protobuf.
func (f *filler) end() error {
	if err := f.flush(); err != nil {
		return err
	}
	const changes, id, level = 1<<3 | 2, 1 << 3, 3 << 3 // tags of protobuf
	var all []byte
	for n := range f.made {
		change := append(binary.AppendUvarint([]byte{id}, n+1), level, filledLevel)
		all = append(append(all, changes, byte(len(change))), change...)
	}
	b := binary.BigEndian.AppendUint32([]byte(manifestMagic), uint32(len(all)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(all, castagnoli))
	return write(filepath.Join(f.dir, badger.ManifestFilename), append(b, all...))
}

// write makes a new file. It is not synced.
func write(path string, b []byte) error {
	w, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = w.Write(b)
	return errors.Join(err, w.Close())
}
