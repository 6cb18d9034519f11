// Package model is the specification of lockd's replicated state machine, written against docs/guarantees.md and as simply as it can be:
// maps and lists, no tree, no cache, no budget, no stored format. It shares only the commands and the replies with lockd/locktable.
//
// It is what lockd/locktable is compared with, reply by reply and effect by effect, over random histories and in the simulator of the
// service, and what internal/test/checker follows the log of a real cluster with. What it leaves out: entries have no budget here, so a
// history must not change more than an entry may (locktable.EntryRecordsMax) at once.
package model
