package recovery

// RecoverSteps is the number of steps of Recover after which a test can simulate a crash.
const RecoverSteps = int(stepCount)

// FirstSwapStep is the step that starts to move the old files out of the data directory.
const FirstSwapStep = int(stepIdentityMoved)

// CopyNode copies a data directory without writing its preallocated space.
var CopyNode = copyNode

// CrashAfter makes Recover return err after step n, without any cleanup.
func (o *RecoverOptions) CrashAfter(n int, err error) { o.crashHook = crashAfter(step(n), err) }

func crashAfter(target step, err error) func(step) error {
	return func(reached step) error {
		if reached == target {
			return err
		}
		return nil
	}
}
