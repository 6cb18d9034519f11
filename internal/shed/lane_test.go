package shed_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/shed"
)

const capacity = 400 // requests per second

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// A cluster serves requests in order, at a fixed rate.
type cluster struct {
	t       *testing.T
	lane    *shed.Lane
	cost    time.Duration // of one request
	latency time.Duration
	sleep   func(time.Duration) // in the bubble
	sync.WaitGroup

	mu        sync.Mutex // guards busyUntil
	busyUntil time.Time
}

func withCluster(t *testing.T, name string, f func(*testing.T, *cluster)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, &cluster{t: t, lane: shed.NewGate(5000).NewLane(448), cost: time.Second / capacity, sleep: time.Sleep})
		})
	})
}

// occupy adds work that takes d, and returns the time until it is complete.
func (c *cluster) occupy(d time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	d += max(time.Until(c.busyUntil), 0)
	c.busyUntil = time.Now().Add(d)
	return d
}

// A host is a source of requests.
type host struct {
	timeout                     time.Duration
	granted, rejected, timedOut atomic.Int64
}

func (c *cluster) request(h *host) {
	start := time.Now()
	hasLeft := func() bool { return time.Since(start) > h.timeout }
	ticket, err := c.lane.Enter(c.t.Context(), shed.Request{Source: h, HasLeft: hasLeft})
	if err == nil {
		c.sleep(c.occupy(c.cost) + c.latency)
		ticket.Done(true)
	}
	switch {
	case hasLeft():
		h.timedOut.Add(1)
	case err != nil:
		h.rejected.Add(1)
	default:
		h.granted.Add(1)
	}
}

// offer starts requests at a fixed rate, which is a multiple of 20 per second.
func (c *cluster) offer(h *host, rate, seconds int) {
	for range 20 * seconds {
		for range rate / 20 {
			c.Go(func() { c.request(h) })
		}
		c.sleep(time.Second / 20)
	}
}

func TestLastingOverloadIsShed(t *testing.T) {
	for _, rate := range []int{capacity * 5 / 4, 2 * capacity, 10 * capacity} {
		for latency, timeout := range map[time.Duration]time.Duration{
			0: time.Second, 400 * time.Millisecond: 3 * time.Second,
		} {
			withCluster(t, fmt.Sprint(rate, " per second, latency ", latency), func(t *testing.T, c *cluster) {
				c.latency = latency
				flood, light, later := &host{timeout: timeout}, &host{timeout: timeout}, &host{timeout: timeout}
				c.offer(flood, rate, 4+1000/(rate-capacity))
				flood.granted.Store(0)
				flood.timedOut.Store(0)
				c.Go(func() { c.offer(light, 20, 3) })
				c.offer(flood, rate, 3)
				if got, late := flood.granted.Load()/3, flood.timedOut.Load(); got < capacity*9/10 || late > 0 {
					t.Errorf("got %d grants/s and %d timeouts, want about %d and none", got, late, capacity)
				}
				c.offer(flood, capacity/2, 2)
				c.offer(later, capacity/2, 2)
				c.Wait()
				if light.granted.Load() != 60 || later.granted.Load() != capacity {
					t.Errorf("got %d grants for another host and %d after the flood, want all",
						light.granted.Load(), later.granted.Load())
				}
			})
		}
	}
}

func TestMildOverloadIsShedBeforeCallersTimeOut(t *testing.T) {
	for served, offered := range map[int]int{50: 60, 97: 100, 100: 140} {
		for _, maxInFlight := range []int{20, 5000} {
			withCluster(t, fmt.Sprint(served, offered, " limit ", maxInFlight), func(t *testing.T, c *cluster) {
				c.lane, c.cost = shed.NewGate(5000).NewLane(maxInFlight), time.Second/time.Duration(served)
				h := &host{timeout: 2 * time.Second}
				seconds := 3 * served / (offered - served)
				c.offer(h, offered, seconds)
				c.Wait()
				if got, late := int(h.granted.Load())/seconds, h.timedOut.Load(); got < served*9/10 || late > 0 {
					t.Errorf("got %d grants/s and %d timeouts, want about %d and none", got, late, served)
				}
			})
		}
	}
}

func TestTimeoutsDuringAStallCauseNoRejections(t *testing.T) {
	withCluster(t, "repeated stalls", func(t *testing.T, c *cluster) {
		h := &host{timeout: 2 * time.Second}
		for i := range 5 {
			c.occupy(time.Duration(2+i) * time.Second)
			c.offer(h, capacity/2, 12)
		}
		c.Wait()
		if h.rejected.Load() > 0 || h.timedOut.Load() == 0 {
			t.Errorf("got %d rejections and %d timeouts, want only timeouts", h.rejected.Load(), h.timedOut.Load())
		}
	})
}

func TestCancellationsDuringAStallCauseNoRejections(t *testing.T) {
	withCluster(t, "patient and impatient callers", func(t *testing.T, c *cluster) {
		c.occupy(7 * time.Second)
		patient := &host{timeout: time.Minute}
		for range 7 {
			ticket := c.lane.TryEnter()
			if ticket == nil {
				t.Fatal("the stall has lowered the limit")
			}
			c.offer(patient, 40, 1)
			ticket.Cancel()
		}
		c.Wait()
		if got := patient.granted.Load(); got != 280 {
			t.Errorf("got %d grants, want 280", got)
		}
	})
}

func TestOrdinaryLoadIsNotShed(t *testing.T) {
	for name, load := range map[string]func(*cluster, *host){
		"bursts": func(c *cluster, h *host) {
			for i := range 5 {
				c.offer(h, 1000+200*i, 1)
				c.Wait()
			}
		},
		"closed loop": func(c *cluster, h *host) {
			for range 1500 {
				c.Go(func() {
					for range 4 {
						c.request(h)
					}
				})
			}
		},
		"growing load on a distant cluster, then a stall": func(c *cluster, h *host) {
			c.latency = 400 * time.Millisecond
			for rate := 20; rate < 300; rate += 20 {
				c.offer(h, rate, 1)
			}
			c.occupy(2 * time.Second)
			c.offer(h, 300, 5)
		},
		"stall": func(c *cluster, h *host) {
			c.occupy(4 * time.Second)
			c.offer(h, capacity*9/10, 10)
		},
	} {
		withCluster(t, name, func(t *testing.T, c *cluster) {
			h := &host{timeout: 5 * time.Second}
			load(c, h)
			c.Wait()
			if h.rejected.Load() > 0 || h.timedOut.Load() > 0 {
				t.Errorf("got %d rejections and %d timeouts, want none", h.rejected.Load(), h.timedOut.Load())
			}
		})
	}
}

// A commit takes between one and two syncs, so the requests in flight grow as in an overload.
func TestSlowdownIsNotShed(t *testing.T) {
	for _, seconds := range []int{3, 6, 30} {
		withCluster(t, fmt.Sprint("in ", seconds, " seconds"), func(t *testing.T, c *cluster) {
			const slowest = 520 * time.Millisecond
			start := time.Now()
			c.cost = 0
			sleep := c.sleep
			c.sleep = func(d time.Duration) {
				if d == 0 { // a commit
					sync := max(min(time.Since(start)/time.Duration(seconds)*520/1000, slowest), 1)
					d = 2*sync - time.Since(start)%sync
				}
				sleep(d)
			}
			h := &host{timeout: 2 * time.Second}
			c.offer(h, 200, seconds+5)
			c.Wait()
			if h.rejected.Load() > 0 || h.timedOut.Load() > 0 {
				t.Errorf("got %d rejections and %d timeouts, want none", h.rejected.Load(), h.timedOut.Load())
			}
		})
	}
}

// A request is written as its source followed by its locks. An exclamation mark shows a rejection.
func TestOrderOfAdmission(t *testing.T) {
	for name, test := range map[string]struct{ requests, want string }{
		"sources take turns":          {"A1 A2 A3 B4", "A1 B4 A2 A3"},
		"one lock keeps its order":    {"A1 A2 A23 B3", "A1 A2 A23 B3"},
		"the largest source gives up": {"A1 A2 A3 A4 A5 B6", "A5! A4! A1 B6 A2 A3"},
		"a name can repeat":           {"A11 B1", "A11 B1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			lane := shed.NewGate(4).NewLane(1)
			first := lane.TryEnter()
			var order []string
			for r := range strings.FieldsSeq(test.requests) {
				go func() {
					ticket, err := lane.Enter(t.Context(),
						shed.Request{Source: r[0], Names: strings.Split(r[1:], ""), HasLeft: stays})
					if err != nil {
						order = append(order, r+"!")
						return
					}
					order = append(order, r)
					ticket.Done(true)
				}()
				synctest.Wait()
			}
			first.Done(true)
			synctest.Wait()
			if got := strings.Join(order, " "); got != test.want {
				t.Errorf("%s: got %q, want %q", name, got, test.want)
			}
		})
	}
}

func stays() bool { return false }

func TestAbandonedRequestIsNotAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lane := shed.NewGate(1).NewLane(1)
		first := lane.TryEnter()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lane.Enter(ctx, shed.Request{HasLeft: stays}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the error of the context", err)
		}
		var left atomic.Bool
		go func() {
			advance(time.Second)
			left.Store(true)
			first.Done(true)
		}()
		if _, err := lane.Enter(t.Context(), shed.Request{HasLeft: left.Load}); !errors.Is(err, shed.ErrCallerLeft) {
			t.Errorf("got %v, want ErrCallerLeft", err)
		}
		if lane.TryEnter() == nil {
			t.Error("an abandoned request has kept its ticket")
		}
	})
}

func TestThrottleLimitsOneLaneUntilItIsIdle(t *testing.T) {
	fill := func(l *shed.Lane, want int) (tickets []*shed.Ticket) {
		t.Helper()
		for ticket := l.TryEnter(); ticket != nil; ticket = l.TryEnter() {
			tickets = append(tickets, ticket)
		}
		if len(tickets) != want {
			t.Fatalf("got %d tickets, want %d", len(tickets), want)
		}
		return tickets
	}
	g := shed.NewGate(1)
	lane := g.NewLane(10)
	first := lane.TryEnter()
	lane.Throttle(3)
	fill(g.NewLane(10), 10)
	for _, want := range []int{2, 3} {
		for _, ticket := range fill(lane, want) {
			ticket.Done(true)
		}
	}
	first.Done(true)
	fill(lane, 10)
}
