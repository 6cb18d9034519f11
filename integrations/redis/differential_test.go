//go:build unix

package redis_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

func TestRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	redis, cluster := startRedis(t), gatewaytest.Start(t, gatewaytest.Options{})
	gateways := []string{cluster.StartGateway(t).Redis, cluster.StartGateway(t).Redis}
	t.Run("differences", func(t *testing.T) { testDifferences(t, redis, gateways[0]) })
	t.Run("random", func(t *testing.T) { testRandomCommands(t, redis, gateways) })
}

// testRandomCommands sends the same random commands to redis-server and to two gateways, which
// share their keys. The commands avoid the listed differences. The replies must be equal, except
// that TTLs are rounded and that the errors of failed scripts are compared by their code.
func testRandomCommands(t *testing.T, redis string, gateways []string) {
	d := &differential{t: t, counts: map[string]int{}}
	d.connect(redis, gateways)

	// The test continues until every required case has occurred, so that any seed can pass.
	const maxExtraRounds, maxFailures = 300, 10
	random, minRounds := rand.New(rand.NewPCG(seed(t), 0)), size(40, 1000)
	round, failures := 0, 0
	for ; round < minRounds || len(d.missingCases()) > 0; round++ {
		if round == minRounds+maxExtraRounds {
			t.Fatalf("these cases did not occur in %d rounds: %q", round, d.missingCases())
		}
		if err := d.runRound(newGenerator(random, round)); errors.Is(err, errStalled) {
			t.Logf("round %d ended early: %v", round, err)
			d.connect(redis, gateways)
		} else if err != nil {
			t.Errorf("round %d: %v", round, err)
			if failures++; failures == maxFailures {
				t.FailNow()
			}
		}
	}
	t.Logf("compared %d replies in %d rounds, which covered all %d required cases",
		d.compared, round, len(requiredCases()))
	for _, name := range slices.Sorted(maps.Keys(d.counts)) {
		t.Logf("%6d %s", d.counts[name], name)
	}
}

// A connPair is two connections that receive the same commands.
type connPair struct {
	protocol       string
	redis, gateway *conn
}

type differential struct {
	t        *testing.T
	pairs    []connPair
	counts   map[string]int // by case
	compared int
	log      []string // the commands of the current round, with the replies of redis-server
}

// connect replaces the connections with new ones.
func (d *differential) connect(redis string, gateways []string) {
	d.pairs = nil
	for i, protocol := range []int{2, 3} {
		d.pairs = append(d.pairs, connPair{
			protocol: fmt.Sprint("RESP", protocol),
			redis:    dial(d.t, redis, protocol), gateway: dial(d.t, gateways[i], protocol),
		})
	}
}

// runRound returns an error for the first reply that differs.
func (d *differential) runRound(g *generator) error {
	const batchesPerRound = 25
	d.log = nil
	for range batchesPerRound {
		pair := pick(g, d.pairs...)
		if err := d.compare(pair, g.batch()); err != nil {
			return err
		}
		// Reading after every batch would hide the effects of a gateway's outdated view of a key.
		if g.IntN(4) == 0 {
			if err := d.compare(pair, g.state()); err != nil {
				return err
			}
		}
	}
	if err := d.compare(d.pairs[0], g.state()); err != nil {
		return err
	}
	return d.compare(d.pairs[1], g.state())
}

// errStalled ends a round, because its keys may now differ from those of redis-server.
var errStalled = errors.New("the gateway gave up on a late command")

// askGateway sends a pipeline to a gateway. Unlike Redis, a gateway fails a late command or closes
// its connection. askGateway returns errStalled for that only if it has measured such a delay.
func askGateway(c *conn, requests [][]string) ([]reply, error) {
	const minDelay = 200 * time.Millisecond // the gateway's limit, less the error of its estimate
	// A gateway that was not running knows only that a command arrived after the previous ones.
	earliestArrival := c.lastSent
	replies, err := c.tryPipeline(requests)
	delay := time.Since(earliestArrival)
	if delay < minDelay {
		return replies, err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil, fmt.Errorf("%w after %v: connection closed", errStalled, delay)
	}
	for _, r := range replies {
		if strings.Contains(r.Text, "the command was delayed") || strings.Contains(r.Text, "but too slowly") {
			return nil, fmt.Errorf("%w after %v: %v", errStalled, delay, r)
		}
	}
	return replies, err
}

func (d *differential) compare(pair connPair, commands []command) error {
	d.t.Helper()
	var requests [][]string
	for _, c := range commands {
		requests = append(requests, c.args)
	}
	want := pair.redis.pipeline(requests)
	got, err := askGateway(pair.gateway, requests)
	if err != nil {
		return err
	}
	for i, c := range commands {
		d.log = append(d.log, fmt.Sprintf("%s %q -> %v", pair.protocol, c.args, want[i]))
		if !cmp.Equal(normalize(want[i], c.codeOnly), normalize(got[i], c.codeOnly)) {
			return fmt.Errorf("the last reply differs:\n%s\nredis-server: %v\ngateway:      %v",
				strings.Join(d.log, "\n"), want[i], got[i])
		}
		d.compared++
		d.count(c, want[i])
		if c.label != "" && len(commands) > 1 {
			d.counts["pipeline: "+outcome(want[i])]++
		}
		d.counts[pair.protocol+": "+outcome(want[i])]++
	}
	return nil
}

func (d *differential) count(c command, r reply) {
	if c.label != "" {
		d.counts[c.label+": "+outcome(r)]++
	}
	if len(r.Elems) == len(c.parts) {
		for i, part := range c.parts {
			d.counts["inside "+c.label+": "+outcome(r.Elems[i])]++
			d.count(part, r.Elems[i])
		}
	}
}

// outcome classifies a reply as error, null, empty, 0, -1, -2 or ok.
func outcome(r reply) string {
	switch {
	case r.Type == '-':
		return "error"
	case r.Null:
		return "null"
	case r.Type == '$' && r.Text == "":
		return "empty"
	case r.Type == ':' && slices.Contains([]string{"0", "-1", "-2"}, r.Text):
		return r.Text
	}
	return "ok"
}

func requiredCases() []string {
	forms := slices.Concat(commandForms(), invalidForms(), malformedForms(), writeForms(), []form{
		{"RESP2", "ok null error"},
		{"RESP3", "ok null error"},
		{"pipeline", "ok null error"},
		{"EXEC", "ok null error"},
		{"DISCARD", "ok"},
		{"EVALSHA", "ok error"},
		{"EVAL that fails", "error"},
		{"EVAL of an expression", "ok null"},
		{"inside EXEC", "ok null error"},
		{"inside EVAL", "ok null error"},
		{"inside EVALSHA", "ok null error"},
		{"if GET equals", "ok 0"},
		{"if MGET differs", "ok 0"},
		{"if not EXISTS", "ok 0"},
	})
	var cases []string
	for _, f := range forms {
		for kind := range strings.FieldsSeq(f.outcomes) {
			cases = append(cases, f.template+": "+kind)
		}
	}
	return cases
}

func (d *differential) missingCases() []string {
	return slices.DeleteFunc(requiredCases(), func(name string) bool { return d.counts[name] > 0 })
}

// normalize removes the parts of a reply that may differ.
func normalize(r reply, codeOnly bool) reply {
	switch r.Type {
	case '-':
		if codeOnly {
			r.Text, _, _ = strings.Cut(r.Text, " ")
		}
	case ':':
		// A TTL or an expiry time is close to a whole number of hours from now.
		n, _ := strconv.ParseInt(r.Text, 10, 64) // any other text is compared as it is
		for _, unit := range []time.Duration{time.Second, time.Millisecond} {
			for base, origin := range map[string]int64{"TTL": 0, "time": time.Now().UnixNano() / int64(unit)} {
				hours := float64(n-origin) / float64(time.Hour/unit)
				if whole := math.Round(hours); whole >= 1 && whole <= maxHours && math.Abs(hours-whole) < 0.05 {
					r.Text = fmt.Sprintf("%s of %v hours in units of %v", base, whole, unit)
				}
			}
		}
	}
	r.Elems = slices.Clone(r.Elems)
	for i, elem := range r.Elems {
		r.Elems[i] = normalize(elem, codeOnly)
	}
	return r
}
