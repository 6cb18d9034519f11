package client

import (
	"context"
	"errors"
)

// Lead calls fn whenever this client is the leader of the named election. The context of fn is
// canceled when the leadership ends, and fn must then return promptly. Lead resigns after fn has
// returned, and campaigns again.
//
// If fn returns while it still leads, Lead resigns and returns the result of fn. It returns nil if
// ctx is canceled or [Client.Shutdown] is called. To stay in the election after fn has returned or
// failed, use [Client.RunElection].
func (c *Client) Lead(
	ctx context.Context,
	name string,
	fn func(context.Context, *Leadership) error,
	opts ...Option,
) error {
	election, leave := context.WithCancel(ctx)
	defer leave()
	var result error
	hasFinished := false
	err := c.RunElection(election, name, Callbacks{
		Lead: func(ctx context.Context, l *Leadership) error {
			result = fn(ctx, l)
			hasFinished = l.Err() == nil && ctx.Err() == nil
			return result
		},
		Lost: func(error) {
			if hasFinished {
				leave()
			}
		},
	}, opts...)
	switch {
	case hasFinished && !errors.Is(result, ErrStop):
		return result
	case errors.Is(ctx.Err(), context.Canceled):
		return nil
	}
	return err
}
