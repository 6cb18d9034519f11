//go:build unix

package installed_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/installed"
)

const (
	unitFile = "usr/lib/systemd/system/lockd.service"
	dropIns  = "etc/systemd/system/lockd.service.d/"
)

// read reads the node's unit from the given files, in which ROOT and SELF are placeholders.
func read(t *testing.T, files map[string]string) (*installed.Unit, error) {
	t.Helper()
	root := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		path := filepath.Join(root, name)
		text = strings.NewReplacer("ROOT", root, "SELF", `"`+self+`"`).Replace(text)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return installed.Read(root, installed.Node)
}

func TestReadFollowsSystemd(t *testing.T) {
	unit, err := read(t, map[string]string{
		unitFile:               "ExecStart=SELF serve\nEnvironment=RESET=1\nEnvironmentFile=ROOT/env\n",
		unitFile + ".d/b.conf": "Environment=HIDDEN=1\n",
		dropIns + "a.conf":     "Environment=\nEnvironment=FILE=unit ORDER=a \\\n# comment\n \"SPACE=a b\"\n",
		dropIns + "b.conf":     "Environment = ORDER=b\nEnvironmentFile=-ROOT/missing\nRequiresMountsFor=/a /srv/\n",
		dropIns + "c.conf":     "ExecStart=\nExecStart=/wrapper --pprof --name ${ORDER} --config=/c.yaml\n",
		"env": "#COMMENT=it's\n FILE = file \r\nexport SHELL=1\nSINGLE='a\\b\nINNER=1'\nDOUBLE=\"a\\\"\\b\"\n" +
			"JOINED=a,\\\nb\nLITERAL=it's 'a' # $b\nEMPTY=\nLOCKD_NAME=overridden",
	})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for name := range unit.Variables {
		got[name] = unit.Get(name)
	}
	want := map[string]string{
		"FILE": "file", "ORDER": "b", "SPACE": "a b", "SINGLE": "a\\b\nINNER=1", "DOUBLE": `a"\b`, "JOINED": "a,b",
		"LITERAL": "it's 'a' # $b", "EMPTY": "", "LOCKD_PPROF": "true", "LOCKD_NAME": "b", "LOCKD_CONFIG": "/c.yaml",
		"CREDENTIALS_DIRECTORY": "/run/credentials/lockd.service",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("variables (-want +got):\n%s", diff)
	}
	for dir, want := range map[string]bool{"/a": true, "/srv/lockd": true, "/ab": false, "/": false} {
		if got := unit.RequiresMount(dir); got != want {
			t.Errorf("RequiresMount(%q) = %t", dir, got)
		}
	}
}

func TestReadExpandsSpecifiers(t *testing.T) {
	unit, err := read(t, map[string]string{
		unitFile: "ExecStart=SELF serve --data-dir ${STATE_DIRECTORY}/data --config %E/%N.yaml\nStateDirectory=%p\n" +
			"Environment=LOCKD_NAME=%H 'PERCENT=5% %%H' UNUSED=%b FILE=%b\nEnvironmentFile=ROOT/%N.*\n" +
			"RequiresMountsFor=%S/lockd\n",
		"lockd.env": "FILE=%H",
	})
	host, hostErr := os.Hostname()
	if err := errors.Join(err, hostErr); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"LOCKD_DATA_DIR": "/var/lib/lockd/data", "LOCKD_CONFIG": "/etc/lockd.yaml", "LOCKD_NAME": host,
		"PERCENT": "5% %H", "FILE": "%H",
	} {
		if got := unit.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	if !unit.RequiresMount("/var/lib/lockd") {
		t.Error("RequiresMount = false for the directory of a specifier")
	}
}

func TestReadReportsUnknownSpecifiersInSettings(t *testing.T) {
	for line, want := range map[string]string{
		"Environment=LOCKD_NAME=%b":                        "%b",
		`Environment=LOCKD_NAME=n\x31`:                     `\x`,
		"EnvironmentFile=-/%a.env":                         "%a",
		"WorkingDirectory=%Y":                              "%Y",
		"Environment=N=%q\nExecStart=SELF serve --name $N": "%q",
	} {
		_, err := read(t, map[string]string{unitFile: "ExecStart=SELF serve\n" + line})
		if !errors.Is(err, installed.ErrUnexpanded) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want one that names %s", line, err, want)
		}
	}
}

func TestReadIgnoresUnitOfAnotherBinary(t *testing.T) {
	unit, err := read(t, map[string]string{unitFile: "ExecStart=ROOT/lockd serve\n", "lockd": ""})
	if unit != nil || err != nil {
		t.Errorf("got %v and error %v, want neither", unit, err)
	}
}

func TestReadReportsUnreadableOptionalFile(t *testing.T) {
	unit, err := read(t, map[string]string{unitFile: "ExecStart=SELF serve\nEnvironmentFile=-ROOT\n"})
	if unit == nil || err == nil {
		t.Errorf("got %v and error %v, want both", unit, err)
	}
}
