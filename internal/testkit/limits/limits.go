// Package limits lets a seed shrink the product's limits, so that a small workload crosses them.
//
// The product does not import this package. The overlay of .ci/replay wraps each use of a listed
// constant in a call of [Shrink], and the comparisons with it in [Compare] or [Test]. Package
// replay/overlay lists the constants. A process runs one seed, so its limits never change.
//
// Nothing here locks, blocks or draws a global random number, so the calls do not change a run.
package limits

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strings"
)

const (
	// Variable is the environment variable that holds the [Scale] of each group, separated by spaces.
	Variable = "REPLAY_LIMITS"
	// CrossedPrefix starts the line that a process prints when it first crosses a limit.
	CrossedPrefix = "replay: crossed "
	// Sizes is the group of the limits in bytes.
	Sizes = "sizes"
)

// Scale describes how a seed shrinks a group of limits. One divisor keeps their ratios, and one
// floor keeps their order.
type Scale struct {
	Group          string
	Divisor, Floor int64
}

const scaleFormat = "%s / %d >= %d"

// String returns the form that [Variable] holds, such as "sizes/256>=512".
func (s Scale) String() string {
	return strings.ReplaceAll(fmt.Sprintf(scaleFormat, s.Group, s.Divisor, s.Floor), " ", "")
}

// Apply returns the shrunk value of a limit, which never exceeds the real one.
func (s Scale) Apply(limit int64) int64 { return min(limit, max(s.Floor, limit/s.Divisor)) }

var scales = parseScales(os.Getenv(Variable))

func parseScales(text string) map[string]Scale {
	all := make(map[string]Scale)
	for word := range strings.FieldsSeq(text) {
		var s Scale
		word = strings.NewReplacer("/", " / ", ">=", " >= ").Replace(word)
		if _, err := fmt.Sscanf(word, scaleFormat, &s.Group, &s.Divisor, &s.Floor); err == nil {
			all[s.Group] = s
		}
	}
	return all
}

// Searched reports whether this process is meant to reach the limits, even if its seed leaves them
// at their real values. It then runs on the deterministic runtime.
func Searched() bool { return len(scales) > 0 }

// Chosen reports whether a seed adds the named kind of load, which it does with probability p.
// Without [Searched], it adds none.
func Chosen(seed uint64, load string, p float64) bool {
	return Searched() && Rand(seed, load).Float64() < p
}

// Rand returns a generator that depends only on the seed and the name.
func Rand(seed uint64, name string) *rand.Rand {
	h := fnv.New64a()
	fmt.Fprint(h, seed, name)
	return rand.New(rand.NewPCG(h.Sum64(), seed))
}

// LargeValue returns the size that corresponds to a value of a megabyte. If the sizes are real, it
// is 4 KiB, because a replay frees no memory.
func LargeValue() int { return min(4<<10, Shrink[int](Sizes, 1<<20)) }

type number interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64 | ~float64
}

// Shrink returns the value that a limit of the given group has in this process.
func Shrink[T number](group string, limit int64) T {
	if s, ok := scales[group]; ok {
		return T(s.Apply(limit))
	}
	return T(limit)
}

// crossed needs no lock, because the deterministic runtime has one processor and no preemption.
var crossed = make(map[string]bool)

// Compare returns value, which the product is about to compare with a limit. If it has reached the
// limit, Compare reports that as crossed.
func Compare[T number](value T, name, group string, limit int64) T {
	Test(value >= Shrink[T](group, limit), name, true)
	return value
}

// Test returns condition. If that equals crossing, Test reports the named limit as crossed.
func Test(condition bool, name string, crossing bool) bool {
	if condition == crossing && !crossed[name] && Searched() {
		crossed[name] = true
		println(CrossedPrefix + name)
	}
	return condition
}
