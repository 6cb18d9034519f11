package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// release is a release in the making.
type release struct {
	options
	source source
	work   string                       // a temporary directory
	manual []file                       // man pages and completions
	sums   map[string][sha256.Size]byte // of the files written so far
}

func makeRelease(ctx context.Context, o options, progress io.Writer) (err error) {
	r := &release{options: o, sums: map[string][sha256.Size]byte{}}
	if r.nfpm, err = filepath.Abs(o.nfpm); err != nil {
		return err
	}
	if r.work, err = os.MkdirTemp("", "lockd-release-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	if r.source, err = checkOut(ctx, o.repository, filepath.Join(r.work, "source"), o.version); err != nil {
		return err
	}
	fmt.Fprintf(progress, "building lockd %s into %s, from commit %.12s without uncommitted changes\n", o.version, o.out, r.source.commit)
	host, err := r.source.compile(ctx, platform{runtime.GOOS, runtime.GOARCH}, r.work, o.quick)
	if err != nil {
		return err
	}
	if r.manual, err = manual(ctx, host, r.work); err != nil {
		return err
	}
	for _, p := range o.platforms {
		fmt.Fprintf(progress, "%s/%s\n", p.OS, p.Arch)
		b := host
		if p != host.platform {
			if b, err = r.source.compile(ctx, p, r.work, o.quick); err != nil {
				return err
			}
		}
		if err := r.pack(ctx, b); err != nil {
			return fmt.Errorf("pack for %s/%s: %w", p.OS, p.Arch, err)
		}
	}
	var list []byte
	for _, name := range slices.Sorted(maps.Keys(r.sums)) {
		list = fmt.Appendf(list, "%x  %s\n", r.sums[name], name)
	}
	return writeFiles(o.out, regularFile("lockd_"+o.version+"_checksums.txt", list))
}

// artifacts maps the extension of a file in the release to the function that writes its content.
type artifacts map[string]func(io.Writer) error

// pack writes the files of one platform.
func (r *release) pack(ctx context.Context, b binary) error {
	p := b.platform
	licenses, err := r.source.licenses(ctx, b)
	if err != nil {
		return err
	}
	files := []file{{name: filepath.Base(b.path), mode: 0o755, data: b.data}, regularFile("LICENSES", licenses)}
	all := artifacts{"cdx.json": func(w io.Writer) error { return writeSBOM(w, r.source, b) }}
	if p.OS == "windows" {
		all["zip"] = func(w io.Writer) error { return writeZip(w, files, r.source.time) }
	} else {
		files = append(files, r.manual...)
		all["tar.gz"] = func(w io.Writer) error { return writeTarGz(w, files, r.source.time) }
	}
	if p.OS == "linux" {
		units, err := readFiles(filepath.Join(r.source.dir, "packaging"), "systemd")
		if err != nil {
			return err
		}
		files = append(files, units...)
		all["deb"] = func(w io.Writer) error { return r.writePackage(ctx, w, "deb", p, files) }
		all["rpm"] = func(w io.Writer) error { return r.writePackage(ctx, w, "rpm", p, files) }
		img, err := newImage(r.source, b, licenses)
		if err != nil {
			return err
		}
		all["oci.tar"], all["docker.tar"] = img.writeOCI, img.writeDocker
	}
	return r.save(p, all)
}

func (r *release) save(p platform, all artifacts) error {
	for extension, write := range all {
		name := fmt.Sprintf("lockd_%s_%s_%s.%s", r.version, p.OS, p.Arch, extension)
		var content bytes.Buffer
		if err := write(&content); err != nil {
			return fmt.Errorf("make %s: %w", name, err)
		}
		if err := writeFiles(r.out, regularFile(name, content.Bytes())); err != nil {
			return err
		}
		r.sums[name] = sha256.Sum256(content.Bytes())
	}
	return nil
}

// writePackage has nfpm make a package of the files, in the format "deb" or "rpm".
func (r *release) writePackage(ctx context.Context, w io.Writer, format string, p platform, files []file) error {
	packaging, dir := filepath.Join(r.source.dir, "packaging"), filepath.Join(r.work, "package")
	scripts, err := readFiles(packaging, "scripts")
	if err != nil {
		return err
	}
	if err := writeFiles(dir, slices.Concat(files, scripts)...); err != nil {
		return err
	}
	target := filepath.Join(dir, "lockd."+format)
	env := []string{"VERSION=" + r.version, "GOARCH=" + p.Arch, fmt.Sprint("SOURCE_DATE_EPOCH=", r.source.time.Unix())}
	if _, err := output(ctx, dir, env, r.nfpm, "package", "--config", filepath.Join(packaging, "nfpm.yaml"), "--target", target); err != nil {
		return err
	}
	data, err := os.ReadFile(target)
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return err
}

// manual asks lockd itself for its man pages and completions.
func manual(ctx context.Context, host binary, dir string) ([]file, error) {
	if _, err := output(ctx, dir, nil, host.path, "man", "man/man1"); err != nil {
		return nil, err
	}
	files, err := readFiles(dir, "man/man1")
	if err != nil {
		return nil, err
	}
	for i, page := range files {
		files[i] = regularFile(page.name+".gz", compress(page.data))
	}
	for _, shell := range []string{"bash", "fish", "zsh"} {
		script, err := output(ctx, dir, nil, host.path, "completion", shell)
		if err != nil {
			return nil, err
		}
		files = append(files, regularFile("completions/lockd."+shell, []byte(script+"\n")))
	}
	return files, nil
}
