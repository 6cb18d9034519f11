package lockcmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

// commandEnv returns the inherited environment plus the variables that describe the lock.
func (c *runner) commandEnv(ctx context.Context, req *lockRequest, l *client.Lock) []string {
	vars := []string{
		// Unambiguous, because names cannot contain "\n".
		"LOCKD_LOCK=" + strings.Join(l.Names(), "\n"),
		fmt.Sprintf("LOCKD_TOKEN=%d", l.Token()),
		tokensVariable + "=" + tokenList(l.Token()),
		command.SessionVariable + "=" + l.Session().ID().String(),
		"LOCKD_ENDPOINTS=" + strings.Join(c.Endpoints(), ","),
		fmt.Sprintf("LOCKD_TTL_MS=%d", req.ttl.Milliseconds()),
	}
	if _, ok := os.LookupEnv("_"); ok { // An inherited "nohup" would make the descendants look like daemons.
		vars = append(vars, "_="+req.path)
	}
	vars = append(vars, previousHoldEnv(l)...)
	if l.Slot() >= 0 {
		vars = append(vars, fmt.Sprintf("LOCKD_SLOT=%d", l.Slot()))
	}
	if l.Item() != "" {
		vars = append(vars, "LOCKD_ITEM="+l.Item())
	}
	if l.PoolCount() > 0 {
		vars = append(vars, fmt.Sprintf("LOCKD_POOL_COUNT=%d", l.PoolCount()))
	}
	if identity := c.Flags.String("identity"); identity != "" {
		vars = append(vars, command.IdentityVariable+"="+identity)
	}
	vars = append(vars, c.SecurityEnv()...)
	if parent := traceParent(ctx); parent != "" {
		vars = append(vars, supervise.TraceParentVariable+"="+parent)
	}
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool { // the count of an enclosing item
		return l.Item() != "" && strings.HasPrefix(v, "LOCKD_POOL_COUNT=")
	})
	env := supervise.MergeEnv(inherited, vars)
	if req.isService { // systemd accepts notifications only from lockd
		env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, service.SocketVariable+"=") })
	}
	return env
}
