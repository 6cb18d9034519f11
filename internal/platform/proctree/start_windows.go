package proctree

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// jobListAttribute is PROC_THREAD_ATTRIBUTE_JOB_LIST, which makes CreateProcess put the process in
// a job. Package os cannot set it. If the job were assigned in a second step, killing this process
// between the steps would leave the command behind.
const jobListAttribute = 0x2000d

// start starts a command in the job. After an error, the caller must close the job.
func (j job) start(c Command) (process windows.Handle, pid int, err error) {
	cmd := &exec.Cmd{Path: c.Path, Args: c.Args, Env: c.Env}
	if err := QuoteArgs(cmd); err != nil {
		return 0, 0, err
	}
	streams, release, err := c.openStreams()
	if err != nil {
		return 0, 0, err
	}
	defer release()
	info, err := j.createSuspended(cmd, streams)
	if err != nil {
		return 0, 0, err
	}
	defer closeHandle(info.Thread)
	// Creating a process can stall, as on a network drive or in a virus scanner.
	err = ErrDeadline
	if time.Now().Before(c.Deadline) {
		_, err = windows.ResumeThread(info.Thread)
	}
	if err != nil {
		closeHandle(info.Process)
		return 0, 0, err
	}
	return info.Process, int(info.ProcessId), nil
}

// createSuspended creates a process that inherits the standard streams std and no other handle.
func (j job) createSuspended(cmd *exec.Cmd, std []*os.File) (info windows.ProcessInformation, err error) {
	path, err := windows.UTF16PtrFromString(cmd.Path)
	if err != nil {
		return info, err
	}
	line, err := windows.UTF16PtrFromString(cmd.SysProcAttr.CmdLine)
	if err != nil {
		return info, err
	}
	env, err := environmentBlock(cmd.Environ())
	if err != nil {
		return info, err
	}
	startup := windows.StartupInfoEx{StartupInfo: windows.StartupInfo{
		Cb: uint32(unsafe.Sizeof(windows.StartupInfoEx{})), Flags: windows.STARTF_USESTDHANDLES,
		StdInput: inheritable(std[0]), StdOutput: inheritable(std[1]), StdErr: inheritable(std[2]),
	}}
	var streams []windows.Handle
	for _, h := range []windows.Handle{startup.StdInput, startup.StdOutput, startup.StdErr} {
		if h != 0 {
			streams = append(streams, h)
			defer closeHandle(h)
		}
	}
	attributes, err := attributeList(map[uintptr][]windows.Handle{
		jobListAttribute: {j.handle}, windows.PROC_THREAD_ATTRIBUTE_HANDLE_LIST: streams,
	})
	if err != nil {
		return info, err
	}
	defer attributes.Delete()
	startup.ProcThreadAttributeList = attributes.List()
	const flags = windows.CREATE_SUSPENDED | windows.CREATE_UNICODE_ENVIRONMENT | windows.EXTENDED_STARTUPINFO_PRESENT
	err = windows.CreateProcess(path, line, nil, nil, len(streams) > 0, flags, env, nil, &startup.StartupInfo, &info)
	return info, err
}

// inheritable returns a new handle for a standard stream. It returns 0 if this process lacks the
// stream, as a service does.
func inheritable(stream *os.File) (duplicate windows.Handle) {
	self, original := windows.CurrentProcess(), windows.Handle(stream.Fd())
	if original == windows.InvalidHandle {
		return 0
	}
	if windows.DuplicateHandle(self, original, self, &duplicate, 0, true, windows.DUPLICATE_SAME_ACCESS) != nil {
		return 0
	}
	return duplicate
}

// attributeList encodes process attributes. It omits those without handles, which Windows rejects.
func attributeList(values map[uintptr][]windows.Handle) (*windows.ProcThreadAttributeListContainer, error) {
	list, err := windows.NewProcThreadAttributeList(uint32(len(values)))
	if err != nil {
		return nil, err
	}
	for attribute, handles := range values {
		if len(handles) == 0 {
			continue
		}
		size := uintptr(len(handles)) * unsafe.Sizeof(handles[0])
		if err := list.Update(attribute, unsafe.Pointer(&handles[0]), size); err != nil {
			list.Delete()
			return nil, err
		}
	}
	return list, nil
}

// environmentBlock sorts the variables by name, as Windows requires, and encodes them.
func environmentBlock(env []string) (*uint16, error) {
	key := func(variable string) string {
		name, _, _ := strings.Cut(variable, "=")
		return strings.ToUpper(name)
	}
	slices.SortStableFunc(env, func(a, b string) int { return strings.Compare(key(a), key(b)) })
	var block []uint16
	for _, variable := range env {
		encoded, err := windows.UTF16FromString(variable)
		if err != nil {
			return nil, err
		}
		block = append(block, encoded...)
	}
	block = append(block, 0, 0)
	return &block[0], nil
}
