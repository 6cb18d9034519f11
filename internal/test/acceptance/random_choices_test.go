package acceptance

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/security/access"
)

// runSeed is the seed of one run. It assigns every feature its own weight, often zero, so that each
// run stresses a different combination of features (Groce et al., "Swarm Testing", ISSTA 2012).
type runSeed uint64

// newRand returns a random number generator that depends only on the seed and the label.
func (s runSeed) newRand(label string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(label))
	return rand.New(rand.NewPCG(uint64(s), h.Sum64()))
}

// weight returns the weight of a feature in this run: 0, 1 or 4.
func (s runSeed) weight(feature string) int { return oneOf(s.newRand(feature), 0, 1, 1, 4) }

// chance reports whether one operation uses a feature.
func (s runSeed) chance(r *rand.Rand, feature string) bool { return r.IntN(6) < s.weight(feature) }

// choice is an alternative with a base weight. In each run, the base weight is multiplied by
// runSeed.weight.
type choice[T any] struct {
	name   string
	weight int
	value  T
}

// choose picks an alternative. The first one is never disabled.
func choose[T any](s runSeed, r *rand.Rand, choices []choice[T]) choice[T] {
	chosen, total := choices[0], choices[0].weight
	for _, c := range choices[1:] {
		weight := c.weight * s.weight(c.name)
		if total += weight; r.IntN(total) < weight {
			chosen = c
		}
	}
	return chosen
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// randomDuration returns a whole number of milliseconds from 1 ms to limit.
func randomDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(1+r.Int64N(limit.Milliseconds())) * time.Millisecond
}

// lockNames returns the names that the run contends for. Semaphores end in "sem".
func (s runSeed) lockNames() []string {
	return oneOf(s.newRand("names"),
		[]string{"a/x", "b/x"},
		[]string{"a/x", "b/x", "a/sem"},
		[]string{"a/x", "a/sem", "b/sem"},
		[]string{"a/x", "a/y", "b/x", "b/y", "a/sem", "b/sem"},
	)
}

func isSemaphore(name string) bool { return strings.HasSuffix(name, "sem") }

// role is an identity in the access rules. The checks use this table, not the product's evaluation
// of the rules.
type role struct {
	name     string
	prefixes map[access.Verb]string
}

var (
	adminRole = &role{"admin", map[access.Verb]string{access.Hold: "", access.Break: "", access.Watch: ""}}
	roles     = []*role{
		adminRole,
		{"owner", map[access.Verb]string{access.Hold: "a/", access.Break: "a/", access.Watch: "a/"}},
		{"worker", map[access.Verb]string{access.Hold: "", access.Watch: "b/"}},
		{"oncall", map[access.Verb]string{access.Hold: "b/", access.Break: "b/", access.See: ""}},
	}
)

// roleOf returns the role of a host, whose name starts with the role's name.
func roleOf(host string) *role {
	i := slices.IndexFunc(roles, func(r *role) bool { return strings.HasPrefix(host, r.name) })
	if i < 0 {
		return &role{name: "unknown identity " + host}
	}
	return roles[i]
}

// allows reports whether the role has a permission on a name or prefix. Every permission implies
// See.
func (r *role) allows(verb access.Verb, name string) bool {
	for granted, prefix := range r.prefixes {
		if (granted == verb || verb == access.See) && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// accessRules returns the access file for roles. Each role's credential is its name.
func accessRules() []byte {
	file := []byte("identities:\n")
	for _, r := range roles {
		file = fmt.Appendf(file, "  %s:\n    credentials: [%q]\n    may:\n", r.name, access.HashOf([]byte(r.name)))
		for verb, prefix := range r.prefixes {
			file = fmt.Appendf(file, "      - %s: %q\n", verb, prefix)
		}
	}
	return file
}

// allowed reports whether a role has a permission on all of the names in this run.
func (w *workload) allowed(r *role, verb access.Verb, names ...string) bool {
	return !w.hasAccessRules || !slices.ContainsFunc(names, func(name string) bool { return !r.allows(verb, name) })
}

// requirePermission is called after an action has succeeded. It fails the run if the role lacks the
// permission on any of the names.
func (w *workload) requirePermission(r *role, verb access.Verb, action string, names ...string) {
	for _, name := range names {
		if !w.allowed(r, verb, name) {
			w.fail("access", name, "%s succeeded for %s, which may not %s %q", action, r.name, verb, name)
		}
	}
}
