package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// volumeSize is the size of a node's file system. The image file is sparse.
const volumeSize = "4G"

// volume is an ext4 file system that holds the data directory of one node.
type volume struct {
	dir    string
	frozen bool
}

// mountVolume creates a file system in an image file next to dir, and mounts it at dir.
func mountVolume(ctx context.Context, dir string) (*volume, error) {
	image := dir + ".img"
	if err := runTool(ctx, "mkfs.ext4", "-q", "-E", "lazy_itable_init=0", image, volumeSize); err != nil {
		return nil, err
	}
	if err := runTool(ctx, "mount", "-o", "loop", image, dir); err != nil {
		return nil, err
	}
	return &volume{dir: dir}, errors.Join(os.Remove(dir+"/lost+found"), os.Chmod(dir, 0o700))
}

// freeze blocks all writes and syncs until thaw.
func (v *volume) freeze(ctx context.Context) error {
	err := runTool(ctx, "fsfreeze", "--freeze", v.dir)
	v.frozen = err == nil
	return err
}

// thaw undoes freeze, if the volume is frozen.
func (v *volume) thaw(ctx context.Context) error {
	if !v.frozen {
		return nil
	}
	v.frozen = false
	return runTool(ctx, "fsfreeze", "--unfreeze", v.dir)
}

// unmount detaches the volume. Processes may still have open files on it.
func (v *volume) unmount(ctx context.Context) error {
	return errors.Join(v.thaw(ctx), runTool(ctx, "umount", "--lazy", v.dir))
}

// runTool runs a command to its end even if ctx is canceled, so that no volume stays frozen.
func runTool(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(context.WithoutCancel(ctx), name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return nil
}
