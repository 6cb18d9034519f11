package webui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed ui
var ui embed.FS

const index = "ui/index.html"

// policy lets the page load its own files and ask its own node, and nothing else.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Not those of the machine: a browser refuses a script with the wrong type.
var types = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

// Wanted reports whether a request asks for a file of the page: by its path, or at / as a browser does.
func Wanted(r *http.Request) bool { return read(r) != nil }

// read returns the file that a request asks for, nil if it does not.
func read(r *http.Request) []byte {
	name := strings.TrimPrefix(r.URL.Path, "/")
	if name == "" && strings.Contains(r.Header.Get("Accept"), "text/html") {
		name = index
	}
	if !strings.HasPrefix(name, "ui/") {
		return nil
	}
	content, err := fs.ReadFile(ui, name)
	if err != nil {
		return nil
	}
	return content
}

// Or returns what serves the files of the page, and lets others answer all that is not about them.
func Or(others http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		content := read(r)
		if r.URL.Path == "/" {
			w.Header().Set("Vary", "Accept")
		}
		if content == nil {
			others.ServeHTTP(w, r)
			return
		}
		serve(w, r, content)
	}
}

func serve(w http.ResponseWriter, r *http.Request, content []byte) {
	sum := sha256.Sum256(content)
	h := w.Header()
	kind := types[path.Ext(r.URL.Path)]
	if kind == "" { // of /
		kind = types[".html"]
	}
	h.Set("Content-Type", kind)
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // it asks each time whether the file is the same, as it must after an upgrade
	h.Set("ETag", `"`+hex.EncodeToString(sum[:16])+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}
