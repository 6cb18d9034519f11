package faultfs

import (
	"context"
	"path"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory in an FS.
type node struct {
	fs.LoopbackNode

	fs *FS
}

// WrapChild wraps child inodes, so that faults apply to the whole tree.
func (n *node) WrapChild(context.Context, fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{RootData: n.RootData, fs: n.fs}
}

// Open opens the file and returns a handle that injects faults.
func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	inner, flags, errno := n.LoopbackNode.Open(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	h, errno := newHandle(inner, n.fs, n.EmbeddedInode())
	return h, flags, errno
}

// Create applies any Create fault, then creates the file and returns a handle that injects faults.
func (n *node) Create(
	ctx context.Context,
	name string,
	flags, mode uint32,
	out *fuse.EntryOut,
) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	fault := n.fs.match(Create, path.Join(n.Path(n.Root()), name))
	fault.wait()
	if fault.Error != 0 {
		return nil, nil, 0, fault.Error
	}
	child, inner, flags, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	if errno != 0 {
		return nil, nil, 0, errno
	}
	h, errno := newHandle(inner, n.fs, child)
	return child, h, flags, errno
}

// Rename applies any Rename fault, then renames the file.
func (n *node) Rename(
	ctx context.Context,
	name string,
	parent fs.InodeEmbedder,
	newName string,
	flags uint32,
) syscall.Errno {
	newParent := parent.EmbeddedInode()
	fault := n.fs.match(Rename, path.Join(newParent.Path(newParent.Root()), newName))
	fault.wait()
	if fault.Error != 0 {
		return fault.Error
	}
	return n.LoopbackNode.Rename(ctx, name, parent, newName, flags)
}

// handle is an open file.
type handle struct {
	*fs.LoopbackFile

	fs    *FS
	inode *fs.Inode
}

func newHandle(inner fs.FileHandle, f *FS, inode *fs.Inode) (*handle, syscall.Errno) {
	file, ok := inner.(*fs.LoopbackFile)
	if !ok {
		return nil, syscall.EIO
	}
	return &handle{LoopbackFile: file, fs: f, inode: inode}, 0
}

// nextFault returns the fault that applies to a call, after sleeping for its delay. It matches the
// file's current name, which may have changed since the file was opened.
func (h *handle) nextFault(call Call) Fault {
	fault := h.fs.match(call, h.inode.Path(h.inode.Root()))
	fault.wait()
	return fault
}

// PassthroughFd disables FUSE passthrough, which would bypass fault injection.
func (h *handle) PassthroughFd() (int, bool) { return -1, false }

// Fsync applies any Sync fault, then syncs the file.
func (h *handle) Fsync(ctx context.Context, flags uint32) syscall.Errno {
	if fault := h.nextFault(Sync); fault.Error != 0 {
		return fault.Error
	}
	return h.LoopbackFile.Fsync(ctx, flags)
}

// Write writes data. If a fault with an error applies, it writes only Fault.Torn bytes and fails.
func (h *handle) Write(ctx context.Context, data []byte, off int64) (uint32, syscall.Errno) {
	fault := h.nextFault(Write)
	if fault.Error == 0 {
		return h.LoopbackFile.Write(ctx, data, off)
	}
	if fault.Torn > 0 {
		if _, errno := h.LoopbackFile.Write(ctx, data[:min(fault.Torn, len(data))], off); errno != 0 {
			return 0, errno
		}
	}
	return 0, fault.Error
}

// Read reads from the file. A fault can fail the read or flip a bit in the result.
func (h *handle) Read(ctx context.Context, buf []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	fault := h.nextFault(Read)
	if fault.Error != 0 {
		return nil, fault.Error
	}
	result, errno := h.LoopbackFile.Read(ctx, buf, off)
	if errno != 0 || fault.Flip == 0 {
		return result, errno
	}
	data, status := result.Bytes(buf)
	if status != fuse.OK {
		return nil, syscall.Errno(status)
	}
	if i := fault.Flip - off; i >= 0 && i < int64(len(data)) {
		data[i] ^= 1
	}
	return fuse.ReadResultData(data), 0
}
