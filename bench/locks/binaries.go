package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

var errNotInstalled = errors.New("not installed")

// binaries holds the paths of the executables that run one system.
type binaries struct {
	server string
	worker string // build of this command that runs the clients
}

// pathsBySystem maps system names to the paths of prebuilt executables.
type pathsBySystem map[string]string

// set parses a comma-separated list of SYSTEM=PATH pairs and adds them to p.
func (p pathsBySystem) set(list string) error {
	for pair := range strings.SplitSeq(list, ",") {
		name, file, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("%q is not of the form SYSTEM=PATH", pair)
		}
		if _, err := systemByName(name); err != nil {
			return err
		}
		path, err := exec.LookPath(file)
		if err != nil {
			return err
		}
		p[name] = path
	}
	return nil
}

// prepareBinaries returns the executables of system s. It builds those that are neither prebuilt
// nor installed into dir.
func (p plan) prepareBinaries(ctx context.Context, s system, dir string) (b binaries, err error) {
	b = binaries{server: p.servers[s.name], worker: p.workers[s.name]}
	self, err := os.Executable()
	if err != nil {
		return b, err
	}
	b.worker = cmp.Or(b.worker, self)
	switch {
	case b.server != "":
	case s.isBuiltin:
		b.server = self
	case s.executable != "":
		if b.server, err = exec.LookPath(s.executable); err != nil {
			return b, fmt.Errorf("%s is %w: %w", s.name, errNotInstalled, err)
		}
	default:
		built, err := rig.Build(ctx, dir, rig.Binary{Name: s.name, Package: s.pkg, Module: s.module})
		if err != nil {
			return b, err
		}
		b.server = built[s.name]
	}
	return b, nil
}
