package script

import "time"

// Limits on source code and the cache.
const (
	maxSourceBytes  = 32 << 10
	maxNesting      = 200 // statements and expressions; the compiler is recursive
	maxUpvalues     = 255 // gopher-lua counts them in a byte
	maxCacheScripts = 4096
	maxCacheBytes   = 16 << 20
)

// Limits on one run. A step is one instruction, or a similar amount of work in a library function.
const (
	maxSteps        = 1_000_000
	maxComputeTime  = time.Second // for slow instructions, such as comparisons of long strings
	maxMemoryBytes  = 4 << 20     // the sum of all allocations, including garbage
	maxCallDepth    = 200
	maxPcallDepth   = 8
	maxStackValues  = 4096
	maxPatternBytes = 1024
	maxResultBytes  = 1 << 20
	maxResultDepth  = 32
	maxErrorBytes   = 1024 // longer messages are truncated
)

// A run or compilation that exceeds one of the light limits is heavy, and continues only while it
// holds a slot of the throttle. Lock scripts are light, so they never wait for runaway scripts.
const (
	maxLightSteps       = 10_000
	maxLightComputeTime = 10 * time.Millisecond
	maxLightMemoryBytes = 128 << 10
	maxLightSourceBytes = 4 << 10

	maxHeavyRunning = 4 // also at most half of the CPUs
	maxHeavyWaiting = 64
	maxHeavyWait    = 5 * time.Second
)

// Estimated costs. Sizes include the spare capacity of slices and maps.
const (
	tableBytes    = 1024
	arraySlot     = 32
	hashSlot      = 160
	closureBytes  = 128
	upvalueBytes  = 64
	stringBytes   = 16
	replyBytes    = 64
	functionBytes = 1024 // a compiled function without its code

	bytesPerStep = 16  // for functions that scan a string
	callSteps    = 20  // redis.call and pcall
	errorSteps   = 500 // a caught error, which unwinds the Go stack
)
