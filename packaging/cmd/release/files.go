package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"
)

// file is an archive entry. For reproducibility, its mode, owner and time do not come from the
// host.
type file struct {
	name  string // slash-separated; a trailing slash denotes a directory
	mode  int64
	owner int // user and group ID
	data  []byte
}

func regularFile(name string, data []byte) file { return file{name: name, mode: 0o644, data: data} }

// readFiles reads the files in root/dir in sorted order. The returned names are relative to root.
func readFiles(root, dir string) ([]file, error) {
	entries, err := os.ReadDir(filepath.Join(root, dir))
	if err != nil {
		return nil, err
	}
	var files []file
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(root, dir, e.Name()))
		if err != nil {
			return nil, err
		}
		files = append(files, regularFile(path.Join(dir, e.Name()), data))
	}
	return files, nil
}

// writeFiles writes files under root and sets their modes regardless of the umask.
func writeFiles(root string, files ...file) error {
	for _, f := range files {
		name := filepath.Join(root, f.name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, f.data, 0o600); err != nil {
			return err
		}
		if err := os.Chmod(name, fs.FileMode(f.mode)); err != nil {
			return err
		}
	}
	return nil
}

func writeTar(w io.Writer, files []file, modTime time.Time) error {
	archive := tar.NewWriter(w)
	for _, f := range files {
		header := &tar.Header{
			Name:    f.name,
			Mode:    f.mode,
			Uid:     f.owner,
			Gid:     f.owner,
			Size:    int64(len(f.data)),
			ModTime: modTime,
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.data); err != nil {
			return err
		}
	}
	return archive.Close()
}

func writeTarGz(w io.Writer, files []file, modTime time.Time) error {
	compressed := gzip.NewWriter(w)
	return errors.Join(writeTar(compressed, files, modTime), compressed.Close())
}

func writeZip(w io.Writer, files []file, modTime time.Time) error {
	archive := zip.NewWriter(w)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: modTime}
		header.SetMode(fs.FileMode(f.mode))
		entry, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := entry.Write(f.data); err != nil {
			return err
		}
	}
	return archive.Close()
}

func compress(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data) // writing to a buffer cannot fail
	_ = w.Close()
	return out.Bytes()
}
