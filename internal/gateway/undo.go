package gateway

import (
	"context"
	"errors"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/sleep"
)

// undoRetryDelay is the time between attempts to undo an acquisition.
const undoRetryDelay = 100 * time.Millisecond

// An acquisition is a write that creates keys. It is undone unless its client learns of it.
//
// A key is not undone, and stays held until its release or expiry, if one of these comes first:
//
//   - The key receives a write, a confirmation or a conditional EXPIRE.
//   - A script reads its value and returns a positive result.
//   - The holder's host reads the Kubernetes Lease.
//   - The cluster is restored, or the gateway stops or loses access.
type acquisition struct {
	backend  *backend
	revision uint64
	names    []string
}

// newAcquisition returns the acquisition that w makes for tx, or nil if there is none to undo.
func newAcquisition(w *write, tx *Txn) *acquisition {
	names := tx.acquiredNames()
	if len(names) == 0 {
		return nil
	}
	return &acquisition{backend: w.backend, revision: w.revision, names: names}
}

// ReplyFailed undoes the acquisitions of the caller's last transaction. Call it only if the client
// cannot have received the reply.
func (c *Caller) ReplyFailed(ctx context.Context) {
	if a := c.acquired; a != nil {
		a.backend.pool.goCleanUp(ctx, a.backend, a.undo)
	}
}

// undo deletes the keys of a. It retries for as long as the cluster is unavailable.
func (a *acquisition) undo(ctx context.Context) {
	for _, name := range a.names {
		err := a.deleteKey(ctx, name)
		for isTemporary(err) && sleep.For(ctx, undoRetryDelay) {
			err = a.deleteKey(ctx, name)
		}
		if log := a.backend.pool.opts.Client.Logger; err != nil && log != nil {
			log.Warn("cannot undo a failed acquisition; the lock may stay held", "lock", name, "error", err)
		}
	}
}

func isTemporary(err error) bool {
	return err != nil && !errors.Is(err, client.ErrClosed) && !errors.Is(err, client.ErrForbidden) &&
		!errors.Is(err, ErrUnauthenticated) && !errors.Is(err, client.ErrVersion)
}

// deleteKey deletes the named key if it still has the revision of a. Any other revision means that
// the acquisition never took effect, or that a client has since taken the key as its own. A
// restored key stays, because the restore may have lost that later revision.
func (a *acquisition) deleteKey(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, a.backend.pool.opts.Timeout)
	defer cancel()
	info, clock, err := a.backend.readKey(ctx, name, nil)
	if err != nil || info.Revision != a.revision || info.Restored {
		return err
	}
	w := &write{backend: a.backend, clock: clock, revision: a.revision}
	_, err = w.send(ctx, []client.KeyUpdate{
		{Name: name, InUse: true, Token: info.Token, Revision: info.Revision, Action: client.KeyDelete},
	})
	return err
}
