package recovery

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/storage/nodestore"
)

// copyNode copies the identity, state and log in src to the new directory dst. It skips missing
// files; they are reported when the copy is opened.
func copyNode(dst, src string) error {
	if err := os.Mkdir(dst, 0o700); err != nil {
		return err
	}
	for _, root := range []string{nodestore.IdentityFile, nodestore.StateDir, nodestore.LogDir} {
		err := fs.WalkDir(os.DirFS(src), root, func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
			case e.IsDir():
				err = os.Mkdir(filepath.Join(dst, name), 0o700)
			case e.Type().IsRegular():
				err = copySparse(filepath.Join(dst, name), filepath.Join(src, name))
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// copySparse copies a file and leaves holes for runs of zeros. Log segments and memtables are
// preallocated, so a plain copy would need tens of MiB even for a small state.
func copySparse(dst, src string) (err error) {
	srcFile, err := os.Open(src)
	if err != nil {
		return err
	}
	defer func() { _ = srcFile.Close() }() // read only
	dstFile, err := os.OpenFile(dst, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dstFile.Close()) }()
	const chunkBytes = 64 << 10
	chunk, zeros := make([]byte, chunkBytes), make([]byte, chunkBytes)
	for offset := int64(0); ; {
		n, err := srcFile.Read(chunk)
		if errors.Is(err, io.EOF) {
			return dstFile.Truncate(offset)
		}
		if err == nil && !bytes.Equal(chunk[:n], zeros[:n]) {
			_, err = dstFile.WriteAt(chunk[:n], offset)
		}
		if err != nil {
			return err
		}
		offset += int64(n)
	}
}
