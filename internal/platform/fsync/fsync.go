package fsync

import (
	"errors"
	"os"
)

// Path makes the contents of a file, or the names in a directory, durable.
func Path(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
