package main

import (
	"slices"
	"strings"
)

// lockInterface is a way to use lockd that the breadth benchmark measures.
type lockInterface struct {
	name       string
	language   *language   // language of the worker; nil means Go
	connect    actionsFunc // set if the worker is written in Go
	viaGateway bool
	lanes      int // number of operations in flight
	maxTasks   int // limit on the holders and waiters of a contended operation
}

// lockInterfaces lists the interfaces. Concurrent operations share their wakeups and syncs, which
// would otherwise cost ten times as much as the work of a pair.
var lockInterfaces = []lockInterface{
	{name: "go", connect: goActions, lanes: 32, maxTasks: 320},
	{name: "python", language: pythonBreadth, lanes: 32, maxTasks: 320},
	{name: "asyncio", language: pythonBreadth, lanes: 32, maxTasks: 320},
	{name: "typescript", language: typescriptBreadth, lanes: 32, maxTasks: 320},
	{name: "java", language: javaBreadth, lanes: 32, maxTasks: 320},
	{name: "http", connect: httpActions, lanes: 32, maxTasks: 40}, // a caller may have 48 waiting requests
	{name: "cli", connect: cliActions, lanes: 4, maxTasks: 20},
	{name: "redis", connect: redisActions, viaGateway: true, lanes: 32},
	{name: "kubernetes", connect: kubernetesActions, viaGateway: true, lanes: 32},
}

// interfaceByName returns the interface with the given name, or the zero value if there is none.
func interfaceByName(name string) lockInterface {
	for _, i := range lockInterfaces {
		if i.name == name {
			return i
		}
	}
	return lockInterface{}
}

// operation is a unit of work that the breadth benchmark repeats. Each worker implements it under
// the same name, and checks its result.
type operation struct {
	name       string
	interfaces string // space-separated names of the interfaces that offer the operation
	maxLanes   int    // if set, a limit on the number of operations in flight
	contended  bool   // several tasks use the lock of each lane
	traced     bool   // the worker has an OpenTelemetry SDK
}

func (o operation) isOfferedBy(i lockInterface) bool {
	return slices.Contains(strings.Fields(o.interfaces), i.name)
}

const (
	libraries     = "go python asyncio typescript java"
	native        = libraries + " http cli"
	allInterfaces = native + " redis kubernetes"
	diagnostics   = "go http cli"
)

const (
	// pairOperation is the reference for all others.
	pairOperation = "pair"
	// keepOperation acquires a new lock and keeps it. It builds a worker's unrelated holds.
	keepOperation = "keep"
)

// operations lists the operations in the order of their measurement. The names in quotes are locks
// of the fixture, and any other lock belongs to one lane. An acquisition includes its release.
var operations = []operation{
	// The history is queried before the other operations fill it. A node runs two queries at a time.
	{name: "history", interfaces: diagnostics, maxLanes: 2},        // past holds of "past"
	{name: "history-prefix", interfaces: diagnostics, maxLanes: 2}, // current holds of "listed/"

	{name: pairOperation, interfaces: allInterfaces},
	{name: "block", interfaces: libraries},
	{name: "background", interfaces: libraries}, // a pair that does not wait for its release
	{name: "time-limit", interfaces: libraries + " cli"},
	{name: "min-hold", interfaces: libraries + " cli"},             // a block that keeps a new lock briefly
	{name: "traced", interfaces: libraries + " cli", traced: true}, // a pair
	{name: "connect", interfaces: libraries},                       // a pair on a new client
	{name: "refused", interfaces: allInterfaces},                   // a try on "busy"
	{name: "wait-timeout", interfaces: native},                     // a wait of 1 ms for "busy"
	{name: "priority", interfaces: native},                         // the same at the front of the queue
	{name: "handover", interfaces: native, contended: true},        // a pair that waits in a queue
	{name: "successor", interfaces: libraries, contended: true},    // the same with a read and a nomination
	{name: "shared", interfaces: native},                           // on "readers"
	{name: "semaphore", interfaces: native},                        // on "semaphore"
	{name: "set-slots", interfaces: "go cli"},                      // on "semaphore"
	{name: "several", interfaces: native + " redis"},               // four locks at once
	{name: "nested", interfaces: libraries + " cli"},               // a block for another lock in a block
	{name: "reentered", interfaces: libraries},                     // a block for the same lock in a block
	{name: "nested-wait", interfaces: "go"},                        // a wait for "readers" under an awaited lock
	{name: "set-value", interfaces: libraries},
	{name: "break", interfaces: native}, // an acquisition and its immediate break

	{name: "lease", interfaces: libraries + " cli"},
	{name: "lease-delay", interfaces: native}, // a lease on a new lock, released after 10 ms
	{name: "lease-id", interfaces: "http"},    // a pair with an id
	{name: "lease-renew", interfaces: allInterfaces},
	{name: "lease-value", interfaces: native + " kubernetes"},
	{name: "lease-take", interfaces: libraries + " cli"},
	{name: "transaction", interfaces: "redis"}, // a pair whose release uses WATCH and MULTI
	{name: "commands", interfaces: "redis"},    // a pair without a script
	{name: "ttl", interfaces: "redis"},

	{name: "election", interfaces: libraries + " cli"}, // a leader's function that returns at once
	{name: "leader", interfaces: libraries + " cli"},   // of "busy"
	{name: "observe", interfaces: libraries},           // the first result for "busy"

	{name: "pool-item", interfaces: native}, // any item of "pool"
	{name: "pool-set", interfaces: native},  // a new pool of eight items and its deletion
	{name: "shard", interfaces: libraries},  // a new pool, and a member whose only shard deletes it
	{name: "pool-status", interfaces: diagnostics},

	{name: "get", interfaces: allInterfaces}, // of "busy"
	{name: "list", interfaces: native},       // of "listed/"
	{name: "explain", interfaces: "go cli"},  // of "busy"
	{name: "check-token", interfaces: native + " redis"},
	{name: "sessions", interfaces: diagnostics},
	{name: "session", interfaces: diagnostics}, // the holder of "busy" with its locks
	{name: "top", interfaces: diagnostics},
	{name: "status", interfaces: diagnostics},
	{name: "timeline", interfaces: "http"},             // the web UI's chart for "busy"
	{name: "metrics", interfaces: "http", maxLanes: 2}, // a node serves four scrapes at a time

	{name: "guard-gate", interfaces: libraries},    // a request under "busy"
	{name: "guard-holders", interfaces: libraries}, // a new holder of "semaphore" and its request
	{name: "guard-file", interfaces: "go python"},  // a write with a higher token

	// The remaining operations leave open watches and new jobs behind. A caller of the HTTP API may
	// have 32 watches, and a closed one counts until the node has noticed the disconnect.
	{name: "watch-open", interfaces: native, maxLanes: 8},  // the current state of "busy"
	{name: "watch-event", interfaces: native, maxLanes: 8}, // a pair and its two events
	{name: "job-status", interfaces: diagnostics},          // of "jobs/"
	{name: "job-skipped", interfaces: native},              // a run of "jobs/0"
	{name: "job-run", interfaces: native},                  // the first run of a job
}
