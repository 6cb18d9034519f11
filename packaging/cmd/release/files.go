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

// file is an entry of an archive. It takes no mode, owner or time from the machine.
type file struct {
	name  string // with slashes; that of a directory ends in one
	mode  int64
	owner int // user and group
	data  []byte
}

func regularFile(name string, data []byte) file { return file{name: name, mode: 0o644, data: data} }

// readFiles reads the files of root/dir, sorted. Their names begin with dir.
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

// writeFiles writes files below root, with their modes whatever the umask is.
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

func writeTar(w io.Writer, files []file, modified time.Time) error {
	archive := tar.NewWriter(w)
	for _, f := range files {
		header := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.data)), ModTime: modified}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.data); err != nil {
			return err
		}
	}
	return archive.Close()
}

func writeTarGz(w io.Writer, files []file, modified time.Time) error {
	compressed := gzip.NewWriter(w)
	return errors.Join(writeTar(compressed, files, modified), compressed.Close())
}

func writeZip(w io.Writer, files []file, modified time.Time) error {
	archive := zip.NewWriter(w)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: modified}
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
