package cron

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// maxDefaultTimeout is long enough for the cluster to elect a new leader.
const maxDefaultTimeout = 10 * time.Second

// An Option configures [RunOnce], a [Locker] or an [Elector].
type Option func(*settings)

// Timeout limits how long a run waits for the cluster to respond. After d, the run fails with
// [client.ErrUnavailable] and does not start.
//
// For [RunOnce], the default is 50 seconds. A standby that is queued waits through any outage. The
// timeout also limits the report of a success; see [client.ErrNotRecorded].
//
// For a Locker or an Elector, the default is half of the minimum hold time, up to 10 seconds. With
// [Wait], the run fails d after the end of the wait time. The timeout must be shorter than the minimum
// hold time. Otherwise a delayed request could succeed after another replica has completed the same
// run.
func Timeout(d time.Duration) Option { return func(s *settings) { s.timeout = d } }

// Logger sets the logger for failed requests and lost locks. The default is [slog.Default].
func Logger(l *slog.Logger) Option { return func(s *settings) { s.log = l } }

// settings contains the configuration that RunOnce, Locker and Elector share.
type settings struct {
	client  *client.Client
	atLeast time.Duration // 0 means no minimum hold time
	timeout time.Duration
	log     *slog.Logger
	job     jobSettings
}

func newSettings(c *client.Client, atLeast time.Duration, opts []Option) (settings, error) {
	s := settings{client: c, atLeast: atLeast, timeout: maxDefaultTimeout}
	if atLeast > 0 {
		s.timeout = min(s.timeout, atLeast/2)
	}
	err := s.apply(opts)
	return s, err
}

// apply applies opts to the defaults in s, and validates the result.
func (s *settings) apply(opts []Option) error {
	s.log = slog.Default() //nolint:forbidigo // gocron discards errors, so an outage would otherwise be silent
	for _, opt := range opts {
		opt(s)
	}
	var err error
	switch atLeast := s.atLeast; {
	case s.client == nil:
		err = errors.New("client: must not be nil")
	case s.log == nil:
		err = errors.New("logger: must not be nil")
	// The lower limit catches a bare number, such as 50, that was meant as seconds.
	case atLeast != 0 && (atLeast < time.Millisecond || atLeast > locktypes.MinHoldLimit):
		err = fmt.Errorf("minimum hold time %v: must be 0 or between 1ms and %v", atLeast, locktypes.MinHoldLimit)
	case s.timeout <= 0:
		err = fmt.Errorf("timeout %v: must be positive", s.timeout)
	case atLeast > 0 && s.timeout >= atLeast:
		err = fmt.Errorf("timeout %v: must be shorter than the minimum hold time %v", s.timeout, atLeast)
	default:
		err = s.job.validate(atLeast)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("cron: %w %w", client.ErrInvalid, err)
}
