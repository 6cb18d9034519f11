package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockd/lockd/internal/storage/nodestore"
)

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasIdentity(dir string) bool { return exists(filepath.Join(dir, nodestore.IdentityFile)) }

// unused returns prefix followed by the lowest number for which no file exists.
func unused(prefix string) string {
	for i := 1; ; i++ {
		if name := fmt.Sprint(prefix, i); !exists(name) {
			return name
		}
	}
}

// rename is like os.Rename, but makes the change durable.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(to)), syncDir(filepath.Dir(from)))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// named cleans a path so that its last element is the name of the directory, and not "." or "..".
func named(path string) string {
	path = filepath.Clean(path)
	if base := filepath.Base(path); base == "." || base == ".." {
		if abs, err := filepath.Abs(path); err == nil {
			return abs
		}
	}
	return path
}

// followed resolves the symbolic links at the end of a path, even if the target does not exist.
func followed(path string) string {
	const maxLinks = 40 // as in the kernel
	path = named(path)
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = named(target)
	}
	return path
}

// Quote returns s as one word of a shell command, for messages that contain a command.
func Quote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=:,./@%"
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
