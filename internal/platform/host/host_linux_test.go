package host

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

// TestCPUQuota checks that the lowest limit among a cgroup and its ancestors applies.
func TestCPUQuota(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("pod/cpu.max", "150000 100000\n")
	write("pod/cpu.stat", "usage_usec 1\nnr_throttled 7\nthrottled_usec 9\n")
	write("pod/one/cpu.max", "max 100000\n")
	write("pod/two/cpu.max", "400000 100000\n")
	for cgroups, want := range map[string]float64{
		"0::/pod/one\n": 1.5, "4:cpu:/x\n0::/pod/two\n": 1.5, "0::/\n": 0, "": 0, "0::/gone/../pod": 1.5,
	} {
		got, throttled := cpuQuota(root, cgroups)
		if got != want || (throttled == 7) != (want > 0) {
			t.Errorf("cpuQuota(%q) = %v, throttled %d times; want %v, throttled 7 times if limited",
				cgroups, got, throttled, want)
		}
	}
	for _, bad := range []string{"", "max", "1 0", "x y", "-1"} {
		if q := parseQuota(bad); q != 0 {
			t.Errorf("parseQuota(%q) = %v, want 0", bad, q)
		}
	}
}

// TestHostCheck checks that Check reports the file limits, detects tmpfs and honors cancellation.
func TestHostCheck(t *testing.T) {
	h := Check(t.Context(), "/dev/shm")
	if h.Files == 0 || h.FilesOpen == 0 || h.Disk.Kind != "tmpfs" {
		t.Errorf("Check() = %+v, want nonzero file counts and a tmpfs disk", h)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if h := Check(ctx, t.TempDir()); h.Disk.Error == "" || h.Disk.Records != 0 {
		t.Errorf("canceled check = %+v, want an error and no records", h.Disk)
	}
}
