package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// writeSBOM writes a CycloneDX 1.5 SBOM that lists the modules linked into b.
func writeSBOM(w io.Writer, s source, b binary) error {
	app := component("application", b.info.Main.Path, b.info.Main.Version)
	app["hashes"] = []object{{"alg": "SHA-256", "content": fmt.Sprintf("%x", sha256.Sum256(b.data))}}
	app["licenses"] = []object{{"expression": "Apache-2.0"}}
	app["properties"] = []object{
		{"name": "commit", "value": s.commit},
		{"name": "platform", "value": b.OS + "/" + b.Arch},
	}

	components := []object{component("library", "stdlib", strings.TrimPrefix(b.info.GoVersion, "go"))}
	for _, m := range b.info.Deps {
		m = cmp.Or(m.Replace, m)
		c := component("library", m.Path, m.Version)
		c["properties"] = []object{{"name": "go.sum", "value": m.Sum}}
		components = append(components, c)
	}
	var refs []any
	for _, c := range components {
		refs = append(refs, c["bom-ref"])
	}
	_, err := w.Write(encode(object{
		"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
		"metadata":     object{"timestamp": s.time, "component": app},
		"components":   components,
		"dependencies": []object{{"ref": app["bom-ref"], "dependsOn": refs}},
	}))
	return err
}

func component(kind, module, version string) object {
	purl := "pkg:golang/" + strings.ToLower(module) + "@" + url.QueryEscape(version)
	return object{"type": kind, "name": module, "version": version, "purl": purl, "bom-ref": purl}
}

// licenses returns the license and notice texts of all modules in b. Most licenses require their
// text to be distributed with the binary.
func (s source) licenses(ctx context.Context, b binary) ([]byte, error) {
	args := []string{"list", "-m", "-f", "{{.Path}} {{.Dir}}", b.info.Main.Path}
	for _, m := range b.info.Deps {
		args = append(args, m.Path)
	}
	modules, err := s.goTool(ctx, b.platform, args...)
	if err != nil {
		return nil, err
	}
	goRoot, err := s.goTool(ctx, b.platform, "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	// Read Go's LICENSE from the vendored x/sys module, which has an identical copy. Some
	// distributions remove the file from the top of GOROOT.
	modules += "\nGo " + filepath.Join(goRoot, "src/vendor/golang.org/x/sys")
	var all []byte
	for line := range strings.SplitSeq(modules, "\n") {
		module, dir, _ := strings.Cut(line, " ")
		text, err := readLicenses(module, dir)
		if err != nil {
			return nil, fmt.Errorf("read license of %s: %w", module, err)
		}
		all = append(all, text...)
	}
	return all, nil
}

var licenseName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)`)

func readLicenses(module, dir string) ([]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []byte
	for _, e := range entries {
		if e.IsDir() || !licenseName.MatchString(e.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		all = fmt.Appendf(all, "==== %s: %s\n\n%s\n", module, e.Name(), text)
	}
	if all == nil {
		return nil, fmt.Errorf("%s has no license file", dir)
	}
	return all, nil
}
