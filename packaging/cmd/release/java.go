package main

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// packJava builds the Java client with Maven, and writes its jars and its POM under the names that
// they have in a Maven repository. A quick build omits the Javadoc.
func (r *release) packJava(ctx context.Context) error {
	dir := filepath.Join(r.source.dir, "client", "java")
	args := []string{filepath.Join(r.workDir, "maven"), "--quiet", "-Dmaven.test.skip"}
	suffixes := []string{".jar", "-sources.jar", "-javadoc.jar"}
	if r.quick {
		args, suffixes = append(args, "compile", "jar:jar", "source:jar-no-fork"), suffixes[:2]
	} else {
		args = append(args, "package")
	}
	if _, err := runCommand(ctx, dir, nil, filepath.Join(dir, "offline-mvn.sh"), args...); err != nil {
		return err
	}
	base := "lockd-client-" + r.source.version
	for _, suffix := range suffixes {
		// The file does not exist if pom.xml has another version.
		jar, err := r.normalizeJar(filepath.Join(dir, "target", base+suffix))
		if err != nil {
			return fmt.Errorf("read the jar of version %s: %w", r.source.version, err)
		}
		if err := r.writeArtifact(base+suffix, jar); err != nil {
			return err
		}
	}
	pom, err := os.ReadFile(filepath.Join(dir, "pom.xml"))
	if err != nil {
		return err
	}
	return r.writeArtifact(base+".pom", pom)
}

// normalizeJar returns a copy of a jar with the commit's time and fixed file modes. The modes that
// Maven records depend on the umask.
func (r *release) normalizeJar(name string) ([]byte, error) {
	archive, err := zip.OpenReader(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = archive.Close() }()
	var files []file
	for _, entry := range archive.File {
		if entry.Mode().IsDir() {
			files = append(files, file{name: entry.Name, mode: int64(fs.ModeDir | 0o755)})
			continue
		}
		data, err := fs.ReadFile(archive, entry.Name)
		if err != nil {
			return nil, err
		}
		files = append(files, regularFile(entry.Name, data))
	}
	var jar bytes.Buffer
	err = writeZip(&jar, files, r.source.time)
	return jar.Bytes(), err
}
