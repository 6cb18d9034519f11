package textfile_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/platform/textfile"
)

func TestRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "text")
	for _, test := range []struct{ name, content, want string }{
		{"plain", "äb\r\n", "äb\r\n"},
		{"UTF-8 with BOM", "\xef\xbb\xbfab\n", "ab\n"},
		{"UTF-16", "\xff\xfea\x00\xe4\x00", "aä"},
		{"UTF-16 big-endian", "\xfe\xff\x00a\x00b", "ab"},
		{"bytes", "\x80\x00", "\x80\x00"},
		{"empty", "", ""},
	} {
		if err := os.WriteFile(file, []byte(test.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := textfile.Read(file); err != nil || string(got) != test.want {
			t.Errorf("%s: Read() = %q, %v; want %q", test.name, got, err, test.want)
		}
	}
	if err := os.WriteFile(file, make([]byte, textfile.MaxSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := textfile.Read(file); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("oversized file: got error %v, want a size error", err)
	}
	if _, err := textfile.Read(file + "-missing"); !os.IsNotExist(err) {
		t.Errorf("missing file: got error %v, want os.ErrNotExist", err)
	}
}
