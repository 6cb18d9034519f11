//go:build unix

package endurance

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"reflect"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unsafe"
)

const (
	modulePrefix = "github.com/lockd/lockd/"
	bytesSuffix  = " in bytes" // marks the counts of byte slices
)

// A census maps a name to a count. The name is either a struct field or a function. The count of a
// field is the number of elements in the reachable maps, slices and channels that the field holds.
// The count of a function is the number of goroutines that run it. A census uses reflection, so it
// also covers containers that no metric reports.
type census map[string]int

// A collector takes a census of the values that are reachable from a set of roots. The values must
// not be modified concurrently.
type collector struct {
	counts census
	bytes  census // sizes of the values behind slices and pointers
	seen   map[visitKey]bool
	fields map[reflect.Type][]field // cached results of fieldsOf
}

// A field is a struct field that can refer to other values.
type field struct {
	index int
	path  string
}

// A visitKey identifies a value, so that the collector visits it only once.
type visitKey struct {
	ptr unsafe.Pointer
	len int
	typ reflect.Type
}

// takeCensus returns the element counts and byte sizes of all containers that are reachable from
// roots.
func takeCensus(roots ...any) (counts, bytes census) {
	c := collector{census{}, census{}, map[visitKey]bool{}, map[reflect.Type][]field{}}
	for _, r := range roots {
		c.walk(reflect.ValueOf(r), "root")
	}
	return c.counts, c.bytes
}

func (c *collector) walk(v reflect.Value, path string) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && c.markVisited(v.UnsafePointer(), 0, v.Type()) {
			if v.Type().Elem().Kind() == reflect.Array {
				c.counts[path] += v.Elem().Len()
			}
			c.bytes[path] += int(v.Type().Elem().Size())
			c.walk(v.Elem(), path)
		}
	case reflect.Interface:
		if !v.IsNil() {
			c.walk(v.Elem(), path)
		}
	case reflect.Struct:
		c.walkFields(v)
	case reflect.Map:
		if v.IsNil() || !c.markVisited(v.UnsafePointer(), 0, v.Type()) {
			return
		}
		c.counts[path] += v.Len()
		keyPath, valuePath := path+"[key]", path+"[]"
		for it := v.MapRange(); it.Next(); {
			c.walk(it.Key(), keyPath)
			c.walk(it.Value(), valuePath)
		}
	case reflect.Slice:
		if v.Len() == 0 || !c.markVisited(v.UnsafePointer(), v.Len(), v.Type()) {
			return
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			path += bytesSuffix
		}
		c.counts[path] += v.Len()
		c.bytes[path] += v.Cap() * int(v.Type().Elem().Size())
		c.walkElements(v, path)
	case reflect.Array:
		c.walkElements(v, path)
	case reflect.Chan:
		if !v.IsNil() && c.markVisited(v.UnsafePointer(), 0, v.Type()) {
			c.counts[path] += v.Len()
		}
	default: // other kinds are not traversed
	}
}

func (c *collector) walkElements(v reflect.Value, path string) {
	if !mayReferenceValues(v.Type().Elem()) {
		return
	}
	path += "[]"
	for i := range v.Len() {
		c.walk(v.Index(i), path)
	}
}

// walkFields traverses lockd's own structs, anonymous structs, atomic pointers and contexts.
// Contexts are included because they reference their children.
func (c *collector) walkFields(v reflect.Value) {
	t := v.Type()
	switch p := t.PkgPath(); {
	case p == "" || p == "context" || strings.HasPrefix(p, modulePrefix):
	case p == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
		c.walkAtomicPointer(v)
		return
	default:
		return
	}
	for _, f := range c.fieldsOf(t) {
		c.walk(v.Field(f.index), f.path)
	}
}

func (c *collector) fieldsOf(t reflect.Type) []field {
	fields, ok := c.fields[t]
	if ok {
		return fields
	}
	for i := range t.NumField() {
		if f := t.Field(i); mayReferenceValues(f.Type) {
			fields = append(fields, field{i, t.String() + "." + f.Name})
		}
	}
	c.fields[t] = fields
	return fields
}

// walkAtomicPointer follows an atomic.Pointer[T]. It gets T from the first field, whose type is
// [0]*T.
func (c *collector) walkAtomicPointer(v reflect.Value) {
	typ := v.Type().Field(0).Type.Elem()
	if ptr := v.FieldByName("v").UnsafePointer(); ptr != nil && c.markVisited(ptr, 0, typ) {
		c.walk(reflect.NewAt(typ.Elem(), ptr).Elem(), v.Type().String())
	}
}

func (c *collector) markVisited(ptr unsafe.Pointer, n int, typ reflect.Type) bool {
	p := visitKey{ptr, n, typ}
	if c.seen[p] {
		return false
	}
	c.seen[p] = true
	return true
}

// mayReferenceValues reports whether a value of type t can refer to other values.
func mayReferenceValues(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Struct, reflect.Map, reflect.Slice, reflect.Chan:
		return true
	case reflect.Array:
		return mayReferenceValues(t.Elem())
	default:
		return false
	}
}

// countGoroutines counts the goroutines of this process by the outermost lockd function on their
// stacks.
func countGoroutines(t *testing.T) census {
	t.Helper()
	var b bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
		t.Fatal(err)
	}
	counts, err := parseGoroutineProfile(b.String())
	if err != nil {
		t.Fatal(err)
	}
	return counts
}

// parseGoroutineProfile parses a goroutine profile in text format. Each block of the profile has a
// "count @ addresses" line, followed by one line per frame, innermost first.
func parseGoroutineProfile(profile string) (census, error) {
	counts := census{}
	total := 0
	for block := range strings.SplitSeq(profile, "\n\n") {
		head, frames, _ := strings.Cut(strings.TrimSpace(block), "\n")
		if strings.HasPrefix(head, "goroutine profile:") {
			if _, err := fmt.Sscanf(head, "goroutine profile: total %d", &total); err != nil {
				return nil, fmt.Errorf("%q: %w", head, err)
			}
			head, frames, _ = strings.Cut(frames, "\n")
		}
		number, _, ok := strings.Cut(head, " @")
		n, err := strconv.Atoi(number)
		if !ok || err != nil {
			continue
		}
		name := "outside lockd"
		for line := range strings.Lines(frames) {
			fields := strings.Fields(line)
			if len(fields) > 2 && fields[0] == "#" && strings.HasPrefix(fields[2], modulePrefix) {
				name, _, _ = strings.Cut(fields[2], "+")
				name = strings.TrimPrefix(name, modulePrefix)
			}
		}
		counts["goroutine "+name] += n
		total -= n
	}
	if total != 0 {
		return nil, fmt.Errorf("%d goroutines of the profile were not counted", total)
	}
	return counts, nil
}

// liveHeap returns the size of the live heap in bytes. It runs the garbage collector twice, because
// a sync.Pool keeps its items through one collection.
func liveHeap() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// A series is the sequence of counts of one name in successive censuses.
type series struct {
	name   string
	values []float64
}

// A seriesSet maps each name to its counts over time. It stores only one number per name and
// census, so that its own growth does not look like a leak.
type seriesSet map[string][]float64

// add appends a census. A name that is missing from a census has a count of zero.
func (set seriesSet) add(counts census) {
	samples := 0
	for _, values := range set {
		samples = len(values)
		break
	}
	for name := range counts {
		if set[name] == nil {
			set[name] = make([]float64, samples)
		}
	}
	for name, values := range set {
		set[name] = append(values, float64(counts[name]))
	}
}

// since returns all series, sorted by name, starting at the census with index first.
func (set seriesSet) since(first int) (list []series) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		list = append(list, series{name, set[name][first:]})
	}
	return list
}

// increase returns the increase of the trend line from the first sample to the last. The slope is
// the median of the slopes between all pairs of samples (the Theil-Sen estimator), so a single
// outlier has no effect.
func (s series) increase() float64 {
	var slopes []float64
	for i, a := range s.values {
		for j, b := range s.values[i+1:] {
			slopes = append(slopes, (b-a)/float64(j+1))
		}
	}
	if len(slopes) == 0 {
		return 0
	}
	slices.Sort(slopes)
	return slopes[len(slopes)/2] * float64(len(s.values)-1)
}

func (s series) mean() float64 {
	sum := 0.0
	for _, v := range s.values {
		sum += v
	}
	return sum / math.Max(1, float64(len(s.values)))
}

// An increase within these limits is not reported as growth.
const (
	countSlack = 8.0      // elements
	byteSlack  = 16 << 10 // bytes in the byte slices of one field
	// heapSlack allows for log entries that share the buffer of the message that delivered them.
	// Such a buffer, of up to 1 MiB, stays allocated until the node has dropped all its entries.
	heapSlack         = 3 << 20
	relativeSlack     = 0.03 // relative to the mean
	relativeHeapSlack = 0.10
)

// isGrowing reports whether the trend line increases by more than noise would explain. Except for
// the heap size, the minimum of the last third of the samples must also exceed the maximum of the
// first third. This excludes counts that merely oscillate, such as the length of a list that is
// periodically compacted.
func (s series) isGrowing() bool {
	if s.name == heapSeries {
		return s.increase() > math.Max(heapSlack, relativeHeapSlack*s.mean())
	}
	third := max(1, len(s.values)/3)
	first, last := s.values[:third], s.values[len(s.values)-third:]
	slack := countSlack
	if strings.HasSuffix(s.name, bytesSuffix) {
		slack = byteSlack
	}
	return s.increase() > math.Max(slack, relativeSlack*s.mean()) && slices.Min(last) > slices.Max(first)
}

// String summarizes the series.
func (s series) String() string {
	return fmt.Sprintf("%s: first %.0f, last %.0f, min %.0f, max %.0f, increase %.1f",
		s.name, s.values[0], s.values[len(s.values)-1], slices.Min(s.values), slices.Max(s.values), s.increase())
}
