package client

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// identityVariable is the environment variable that provides the default for Config.Identity.
const identityVariable = "LOCKD_IDENTITY"

// Maximum lengths of the metadata fields, in bytes.
const (
	maxIdentityLen = textvalue.MaxIdentityLen
	maxHostLen     = 256
	maxProgramLen  = 256
)

// resolveIdentity returns the identity of a client whose Config.Identity is empty.
func resolveIdentity(host string) (string, error) {
	identity := strings.TrimSpace(os.Getenv(identityVariable))
	if err := textvalue.CheckIdentity(identityVariable, identity); err != nil {
		return "", fmt.Errorf("client: %w; correct or unset the variable", err)
	}
	return cmp.Or(identity, fmt.Sprintf("%s:%d%s", host, os.Getpid(), identitySuffix())), nil
}

// identitySuffix returns the suffix of the default identity, which is the same for all clients of a
// process. It is random rather than derived from the namespace, because namespace inodes repeat
// across machines and restarts.
var identitySuffix = sync.OnceValue(func() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid") // empty if it is unavailable
	if !mayBeContainer(runtime.GOOS, os.Getpid(), namespace) {
		return ""
	}
	var b [3]byte
	_, _ = rand.Read(b[:]) // never fails
	return "-" + hex.EncodeToString(b[:])
})

// mayBeContainer reports whether other processes are likely to have the same host name and PID. The
// namespace argument is the target of the link /proc/self/ns/pid. PID 1 always qualifies, because a
// container can also be a virtual machine with its own kernel.
func mayBeContainer(goos string, pid int, namespace string) bool {
	const initialNamespace = "pid:[4026531836]" // PROC_PID_INIT_INO in the Linux kernel
	return pid == 1 || (goos == "linux" && namespace != initialNamespace)
}

// executableName returns the base name of the running executable, or "" if it is unknown. It does
// not use os.Args[0], which the parent process can set to any text.
func executableName() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	return filepath.Base(path)
}
