package client

import (
	"context"
	"time"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// How is the former name of [EndReason].
//
// Deprecated: Use EndReason instead.
type How = EndReason

// PastHold is the former name of [HoldRecord].
//
// Deprecated: Use HoldRecord instead.
type PastHold = HoldRecord

// Queued is the former name of [QueueInfo].
//
// Deprecated: Use QueueInfo instead.
type Queued = QueueInfo

// Waiting is the former name of [DeadlockStep].
//
// Deprecated: Use DeadlockStep instead.
type Waiting = DeadlockStep

// Why is the former name of [Explanation].
//
// Deprecated: Use Explanation instead.
type Why = Explanation

// HowBroken is the former name of [EndBroken].
//
// Deprecated: Use EndBroken instead.
const HowBroken = EndBroken

// HowClosed is the former name of [EndClosed].
//
// Deprecated: Use EndClosed instead.
const HowClosed = EndClosed

// HowExpired is the former name of [EndExpired].
//
// Deprecated: Use EndExpired instead.
const HowExpired = EndExpired

// HowForgotten is the former name of [EndForgotten].
//
// Deprecated: Use EndForgotten instead.
const HowForgotten = EndForgotten

// HowHandedOn is the former name of [EndHandedOver].
//
// Deprecated: Use EndHandedOver instead.
const HowHandedOn = EndHandedOver

// HowReleased is the former name of [EndReleased].
//
// Deprecated: Use EndReleased instead.
const HowReleased = EndReleased

// HowUnknown is the former name of [EndUnknown].
//
// Deprecated: Use EndUnknown instead.
const HowUnknown = EndUnknown

// HandOn is the former name of [Lease.TakeOver].
//
// Deprecated: Use TakeOver instead.
func (l *Lease) HandOn(ctx context.Context, ttl time.Duration) (*Lease, error) {
	return l.TakeOver(ctx, ttl)
}

// Most is the former name of [Limit].
//
// Deprecated: Use Limit instead.
func Most(n int) ReadOption {
	return Limit(n)
}

// OnBegun is the former name of [OnStart].
//
// Deprecated: Use OnStart instead.
func OnBegun(f func()) WatchOption {
	return OnStart(f)
}

// Under is the former name of [Parent].
//
// Deprecated: Use Parent instead.
func Under(token uint64) Option {
	return Parent(token)
}

// Why is the former name of [Client.Explain].
//
// Deprecated: Use Explain instead.
func (c *Client) Why(ctx context.Context, name string, opts ...Option) (Explanation, error) {
	return c.Explain(ctx, name, opts...)
}
