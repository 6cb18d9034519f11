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
var assets embed.FS

const indexFile = "ui/index.html"

// contentSecurityPolicy restricts the web UI to its own files and its own node.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; " +
	"img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// contentTypes maps file extensions to media types. The host's MIME table is not used, because it
// may be wrong, and browsers reject scripts with the wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// IsAssetRequest reports whether r requests a file of the web UI. A request for / counts only if it
// accepts HTML.
func IsAssetRequest(r *http.Request) bool { return readAsset(r) != nil }

// readAsset returns the content of the requested file, or nil if r is not for a file of the web UI.
func readAsset(r *http.Request) []byte {
	name := strings.TrimPrefix(r.URL.Path, "/")
	if name == "" && strings.Contains(r.Header.Get("Accept"), "text/html") {
		name = indexFile
	}
	if !strings.HasPrefix(name, "ui/") {
		return nil
	}
	content, err := fs.ReadFile(assets, name)
	if err != nil {
		return nil
	}
	return content
}

// Handler returns a handler that serves the files of the web UI and passes all other requests to
// fallback.
func Handler(fallback http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		content := readAsset(r)
		if r.URL.Path == "/" {
			w.Header().Set("Vary", "Accept")
		}
		if content == nil {
			fallback.ServeHTTP(w, r)
			return
		}
		serveAsset(w, r, content)
	}
}

func serveAsset(w http.ResponseWriter, r *http.Request, content []byte) {
	sum := sha256.Sum256(content)
	h := w.Header()
	contentType := contentTypes[path.Ext(r.URL.Path)]
	if contentType == "" { // the path is /
		contentType = contentTypes[".html"]
	}
	h.Set("Content-Type", contentType)
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // always revalidate, so that an upgrade takes effect
	h.Set("ETag", `"`+hex.EncodeToString(sum[:16])+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}
