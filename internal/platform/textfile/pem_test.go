package textfile_test

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/platform/textfile"
)

func TestReadPEMKeepsEveryBlock(t *testing.T) {
	block := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: make([]byte, 100)}))
	file := filepath.Join(t.TempDir(), "bundle.pem")
	for name, part := range map[string]string{
		"plain":            block,
		"byte order mark":  "\ufeff" + block,
		"CRLF":             strings.ReplaceAll(block, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(block, "\n", "\r"),
		"no final newline": strings.TrimSpace(block),
		"indented":         "\t" + strings.ReplaceAll(block, "\n", "\n    "),
	} {
		if err := os.WriteFile(file, []byte(part+part), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := textfile.ReadPEM(file); !strings.HasPrefix(string(got)+"\n", block+block) || err != nil {
			t.Errorf("%s: ReadPEM() = %q, %v; want two blocks", name, got, err)
		}
	}
}

func TestReadPEMRejectsCorruptBlocks(t *testing.T) {
	block := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: make([]byte, 100)}))
	for _, test := range []struct {
		name, text string
		isCorrupt  bool
	}{
		{"valid", "subject=a\n" + block + "\n" + block, false},
		{"commented out", block + "#" + strings.ReplaceAll(block, "\n", "\n#"), false},
		{"last block truncated", block + block[:50], true},
		{"first block truncated", block[:50] + "\n" + block, true},
		{"truncated without a newline", block + block[:50] + block, true},
		{"missing BEGIN line", block[50:] + block, true},
		{"invalid base64", block + strings.Replace(block, "AA", "A?", 1), true},
	} {
		file := filepath.Join(t.TempDir(), "bundle.pem")
		if err := os.WriteFile(file, []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := textfile.ReadPEM(file); (err != nil) != test.isCorrupt {
			t.Errorf("%s: ReadPEM() = %v; want an error: %t", test.name, err, test.isCorrupt)
		}
	}
}
