package client

import "testing"

func TestMayBeContainer(t *testing.T) {
	for _, test := range []struct {
		goos      string
		pid       int
		namespace string
		want      bool
	}{
		{"linux", 812, "pid:[4026531836]", false},
		{"linux", 7, "pid:[4026532201]", true},
		{"linux", 1, "pid:[4026531836]", true}, // a container in its own virtual machine
		{"linux", 7, "", true},                 // no /proc
		{"darwin", 812, "", false},
		{"windows", 812, "", false},
	} {
		if got := mayBeContainer(test.goos, test.pid, test.namespace); got != test.want {
			t.Errorf("mayBeContainer(%q, %d, %q) = %t, want %t", test.goos, test.pid, test.namespace, got, test.want)
		}
	}
}
