package recovery

// RecoverSteps is the number of points at which a test can simulate a crash.
const RecoverSteps = int(stepCount)

// FirstSwapStep is the first point at which the old node is no longer in place.
const FirstSwapStep = int(stepIdentityMoved)

// CopyNode copies a data directory without writing its preallocated space.
var CopyNode = copyNode

// CrashAfter makes a recovery return err after a step, without any cleanup.
func (o *RecoverOptions) CrashAfter(at int, err error) { o.crash = crashAfter(step(at), err) }

func crashAfter(at step, err error) func(step) error {
	return func(reached step) error {
		if reached == at {
			return err
		}
		return nil
	}
}
