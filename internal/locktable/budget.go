package locktable

// Cost is the amount of work that an entry performed.
type Cost struct {
	Records int // number of record changes, including repeated changes of one record
	Bytes   int // approximate encoded size of those changes
	Steps   int // number of records examined, other than the command's own
}

// Cost returns the cost of the last applied entry.
func (t *Table) Cost() Cost { return t.budget.cost }

// Budgets for the phases of an entry: firing deadlines, cleaning up the locks that the command
// names, and granting waiters. A phase starts another unit of work only while the entry has changed
// fewer records than the phase's budget, so each phase leaves capacity for the later ones.
//
// The margin between grantBudget and MaxEntryRecords is enough for the command itself and the
// largest unit of work. That unit is ending a hold with MaxNames names and adding a tombstone and a
// run record for each name.
const (
	deadlineBudget = MaxEntryRecords * 4 / 10
	cleanupBudget  = MaxEntryRecords * 5 / 10
	grantBudget    = MaxEntryRecords * 6 / 10
	byteBudget     = MaxEntryBytes - 4*MaxValueLen
)

// stepsPerRecord converts a budget of records into a budget of steps.
const stepsPerRecord = MaxEntrySteps / MaxEntryRecords

// entryBudget accounts for the work of one entry. It determines which work is deferred, so every
// node must charge the same amounts.
type entryBudget struct {
	cost          Cost
	reservedBytes int // bytes that the command has yet to write; see UpdateKeys.payloadSize
}

// chargeRecord charges a change to a record with the given encoded size in bytes.
func (b *entryBudget) chargeRecord(size int) {
	b.cost.Records++
	b.cost.Bytes += size
}

// chargeSteps charges the examination of n records.
func (b *entryBudget) chargeSteps(n int) { b.cost.Steps += n }

// allowsChanges reports whether the entry has changed fewer than the given number of records, and
// has written or reserved fewer than byteBudget bytes.
func (b *entryBudget) allowsChanges(records int) bool {
	return b.cost.Records < records && b.cost.Bytes+b.reservedBytes < byteBudget
}

// allowsSteps reports whether the entry has taken fewer steps than correspond to the given number
// of records, and would remain below that number after it has changed reservedRecords more.
func (b *entryBudget) allowsSteps(records, reservedRecords int) bool {
	return b.cost.Records+reservedRecords < records && b.cost.Steps < stepsPerRecord*records
}

// hasBudget reports whether the entry may do more work. It must have changed fewer than the given
// number of records, taken fewer than the corresponding number of steps, and written fewer than
// byteBudget bytes. Cluster version 1 does not limit steps or reserve records for freed locks.
func (t *Table) hasBudget(records int) bool {
	if t.limitsSteps() && !t.budget.allowsSteps(records, t.scans.unscanned) {
		return false
	}
	return t.budget.allowsChanges(records)
}
