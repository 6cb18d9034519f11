package lockd

import (
	"context"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Checkup is the former name of [Diagnostics].
//
// Deprecated: Use Diagnostics instead.
type Checkup = Diagnostics

// JoinOrder is the former name of [JoinRequest].
//
// Deprecated: Use JoinRequest instead.
type JoinOrder = JoinRequest

// KeyOrder is the former name of [KeyCommand].
//
// Deprecated: Use KeyCommand instead.
type KeyOrder = KeyCommand

// KeyOrderKind is the former name of [KeyCommandKind].
//
// Deprecated: Use KeyCommandKind instead.
type KeyOrderKind = KeyCommandKind

// Order is the former name of [ClusterCommand].
//
// Deprecated: Use ClusterCommand instead.
type Order = ClusterCommand

// OrderDone is the former name of [CommandResult].
//
// Deprecated: Use CommandResult instead.
type OrderDone = CommandResult

// OrderKind is the former name of [CommandKind].
//
// Deprecated: Use CommandKind instead.
type OrderKind = CommandKind

// NobodyMet is the former name of [SeedUnreachableText].
//
// Deprecated: Use SeedUnreachableText instead.
const NobodyMet = SeedUnreachableText

// OrderDemote is the former name of [CommandDemote].
//
// Deprecated: Use CommandDemote instead.
const OrderDemote = CommandDemote

// OrderPromote is the former name of [CommandPromote].
//
// Deprecated: Use CommandPromote instead.
const OrderPromote = CommandPromote

// OrderRemove is the former name of [CommandRemove].
//
// Deprecated: Use CommandRemove instead.
const OrderRemove = CommandRemove

// OrderTransfer is the former name of [CommandTransfer].
//
// Deprecated: Use CommandTransfer instead.
const OrderTransfer = CommandTransfer

// Removed is the former name of [RemovedText].
//
// Deprecated: Use RemovedText instead.
const Removed = RemovedText

// ErrUnplaced is the former name of [ErrInterrupted].
//
// Deprecated: Use ErrInterrupted instead.
var ErrUnplaced = ErrInterrupted

// Check is the former name of [Server.Diagnose].
//
// Deprecated: Use Diagnose instead.
func (s *Server) Check(ctx context.Context) (*Diagnostics, error) {
	return s.Diagnose(ctx)
}

// HandOver is the former name of [Server.TransferLeadership].
//
// Deprecated: Use TransferLeadership instead.
func (s *Server) HandOver(ctx context.Context) error {
	return s.TransferLeadership(ctx)
}

// Order is the former name of [Server.Execute].
//
// Deprecated: Use Execute instead.
func (s *Server) Order(ctx context.Context, cmd ClusterCommand) (string, error) {
	return s.Execute(ctx, cmd)
}
