package nodetypes

import "time"

// PeerCheck is the result of checking connectivity from this node to another node. An error field
// is empty if the port responded or if the node does not advertise that port.
type PeerCheck struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Version is the node's lockd version, or empty if the node did not report it.
	Version string `json:"version,omitempty"`
	// Rules is a checksum of the node's access rules. It is "none" if the node has no rules, and
	// empty if the node did not report it.
	Rules string `json:"access_rules,omitempty"`

	// Raft, Client and Gossip are the addresses of the node's ports.
	Raft        string `json:"raft"`
	Client      string `json:"client,omitempty"`
	Gossip      string `json:"gossip,omitempty"`
	RaftError   string `json:"raft_error,omitempty"`
	ClientError string `json:"client_error,omitempty"`
	UDPError    string `json:"gossip_udp_error,omitempty"`
	TCPError    string `json:"gossip_tcp_error,omitempty"`

	// RaftErrorCode is the code of RaftError, if it has one.
	RaftErrorCode ErrorCode `json:"raft_error_code,omitempty"`

	Clock ClockCheck `json:"clock"`
}

// ClockCheck compares the clocks of a remote node with the local clocks.
type ClockCheck struct {
	// Known reports whether the clocks could be compared. If not, the other fields are zero.
	Known bool `json:"known"`
	// Ahead is the remote wall-clock time minus the local one.
	Ahead time.Duration `json:"ahead_ns"`
	// Uncertainty is the error bound of Ahead.
	Uncertainty time.Duration `json:"uncertainty_ns"`
	// Faster is the relative drift of the remote monotonic clock; 0.01 means that it runs 1%
	// faster.
	Faster float64 `json:"faster"`
	// Uncertain is the error bound of Faster.
	Uncertain float64 `json:"uncertain"`
}

// Host describes the machine that a process runs on. Values that the operating system does not
// report are zero.
type Host struct {
	Time time.Time `json:"time"`
	// ClockError is empty if Time is plausible. Otherwise it explains why not. A restore needs a
	// plausible time, because it derives fencing tokens from the clock.
	ClockError string    `json:"clock_error,omitempty"`
	Sync       ClockSync `json:"clock_sync"`

	// Files is the maximum number of open files.
	Files     uint64 `json:"files_max"`
	FilesOpen uint64 `json:"files_open"` // number of files that are open now

	Processors int `json:"processors"` // number of logical CPUs
	Parallel   int `json:"gomaxprocs"` // value of GOMAXPROCS
	// Quota is the CPU limit of the cgroup, in CPUs. Zero means unlimited.
	Quota float64 `json:"cpu_quota"`
	// Throttled is the number of times that the cgroup was throttled.
	Throttled uint64 `json:"throttled"`

	Disk DiskCheck `json:"disk"`
}

// ClockSync is the kernel's view of clock synchronization, for example by NTP.
type ClockSync struct {
	Known  bool  `json:"known"` // whether the kernel reported the other fields
	Synced bool  `json:"synced"`
	Error  int64 `json:"max_error_ms"` // maximum clock error in milliseconds
}

// DiskCheck is the result of a disk latency test.
type DiskCheck struct {
	// Path is the directory that was tested. It is empty if the test was skipped.
	Path string `json:"path"`
	// Kind names the file system if it is known to be unsuitable for the log, such as "tmpfs" or
	// "nfs". Otherwise it is empty.
	Kind string `json:"kind"`
	Free uint64 `json:"free_bytes"` // free space in bytes
	// Mark is the node's --min-free setting, in bytes. With less free space, the node rejects
	// requests that add state.
	Mark uint64 `json:"mark_bytes"`
	// Records is the number of records that were written and synced individually.
	Records int `json:"records"`
	// P50, P99 and Max are the latencies of writing and syncing one record.
	P50   time.Duration `json:"p50_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
	Error string        `json:"error,omitempty"`
}
