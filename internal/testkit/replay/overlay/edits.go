package overlay

import (
	_ "embed"
	"fmt"
	"strings"
)

// edit changes one function. In its statements, $0 stands for the function's receiver, and $1, $2
// and so on for its parameters.
type edit struct {
	dir      string // of the package, relative to the source tree
	function string // such as "retake" or "Mutex.Lock"

	first            string // statements that run before the body, which they replace if they return
	last             string // statements that run after the body, which must not return
	oldCall, newCall string // the body must call oldCall, and calls newCall instead
}

const mapsDir = "internal/runtime/maps"

// goEdits apply to GOROOT/src.
var goEdits = []edit{
	// The seed controls each bubble. A crash prints the digest too.
	{dir: "testing", function: "testingSynctestTest",
		first: "replayBegin(); defer replayStopPauses()"},
	{dir: "runtime", function: "synctestRun", first: "defer replayEnd()"},
	{dir: "runtime", function: "synctestWait", first: "replaySettle()"},
	{dir: "runtime", function: "startpanic_m", first: "replayReport()"},

	// All random numbers come from one generator.
	{dir: "runtime", function: "bootstrapRand", first: "return 0x2545f4914f6cdd1d"},
	{dir: "runtime", function: "rand", first: "return replayPeek()"},
	{dir: "runtime", function: "selectgo", oldCall: "cheaprandn", newCall: "replayDrawBelow"},
	{dir: "runtime", function: "timer.maybeAdd", oldCall: "cheaprand", newCall: "replayDraw32"},
	{dir: "math/rand", function: "runtimeSource.Int63", oldCall: "runtime_rand", newCall: "replayDraw"},
	{dir: "math/rand", function: "runtimeSource.Uint64", first: "return replayDraw()"},
	{dir: "math/rand/v2", function: "runtimeSource.Uint64", first: "return replayDraw()"},
	{dir: "crypto/internal/sysrand", function: "Read",
		first: "for i := range $1 { $1[i] = byte(replayDraw()) }; return"},
	{dir: "os", function: "nextRandom", oldCall: "runtime_rand", newCall: "replayNextName"},

	// A map's order depends neither on the processor's AES instructions, nor on addresses.
	{dir: mapsDir, function: "AlgInit", first: "return"},
	{dir: mapsDir, function: "memHashFallback", first: "return replayHash($1, $2, $3)"},
	{dir: mapsDir, function: "memHash32Fallback",
		first: "return replayHash(unsafe.Pointer(&$1), $2, 4)"},
	{dir: mapsDir, function: "memHash64Fallback",
		first: "return replayHash(unsafe.Pointer(&$1), $2, 8)"},

	// Real time causes no preemption, no handoff in a system call, and no starvation mode of a
	// mutex. Real timers do not fire during a bubble, and the garbage collector never runs.
	{dir: "runtime", function: "retake", first: "return 0"},
	{dir: "runtime", function: "internal_sync_nanotime",
		first: "if replay.bubble != nil { return replay.bubble.now }"},
	{dir: "runtime", function: "timers.check",
		first: "if $2 == nil && replay.bubble != nil { return $1, 0, false }"},
	{dir: "runtime", function: "gcTrigger.test", first: "return false"},
	{dir: "runtime", function: "GC", first: "return"},

	// These are the points. A paused goroutine can hold a mutex, so fake time must advance while
	// others wait for that.
	{dir: "runtime", function: "selectgo", first: "replayPoint()"},
	{dir: "sync", function: "Mutex.Lock", first: "replayPoint()"},
	{dir: "sync", function: "Mutex.Unlock", last: "replayPoint()"},
	{dir: "sync", function: "RWMutex.Lock", first: "replayPoint()"},
	{dir: "sync", function: "RWMutex.Unlock", last: "replayPoint()"},
	{dir: "sync", function: "RWMutex.RLock", first: "replayPoint()"},
	{dir: "sync", function: "RWMutex.RUnlock", last: "replayPoint()"},
	{dir: "runtime", function: "waitReason.isIdleInSynctest",
		first: "if $0.isMutexWait() { return true }"},
}

// strataEdits apply to the checkout. They hide the properties of the machine that members read.
var strataEdits = []edit{
	{dir: "internal/sys/freespace", function: "Of", first: "return 1 << 39, 1 << 40, nil"},
	{dir: "internal/sys/memlimit", function: "Detect", first: "return 0"},
	{dir: "internal/sys/sleepclock", function: "slept", first: "return 0"},
	{dir: "internal/sys/sleepclock", function: "Boot",
		first: `return "replay", time.Since(time.Date(1999, 12, 31, 0, 0, 0, 0, time.UTC))`},
}

//go:embed scheduler.go.txt
var scheduler string

// nextName numbers the temporary files, so that creating one does not advance the generator.
const nextName = `package os

var replayNames uint64

func replayNextName() uint64 {
	replayNames++
	return replayNames
}
`

// hashDeclaration makes the scheduler's hash function available to the map implementation.
// Without the directive go:noescape, hashing a key would allocate.
const hashDeclaration = `package maps

import "unsafe"

//go:linkname replayHash runtime.replayHash
//go:noescape
func replayHash(p unsafe.Pointer, seed, size uintptr) uintptr
`

// additions returns the file that the overlay adds to each directory of GOROOT/src.
func additions() map[string]string {
	return map[string]string{
		"runtime":                 scheduler,
		mapsDir:                   hashDeclaration,
		"os":                      nextName,
		"sync":                    fromRuntime("sync", "replayPoint()"),
		"testing":                 fromRuntime("testing", "replayBegin()", "replayStopPauses()"),
		"math/rand":               fromRuntime("rand", "replayDraw() uint64"),
		"math/rand/v2":            fromRuntime("rand", "replayDraw() uint64"),
		"crypto/internal/sysrand": fromRuntime("sysrand", "replayDraw() uint64"),
	}
}

// fromRuntime returns a file that makes functions of the scheduler available in another package.
func fromRuntime(pkg string, signatures ...string) string {
	text := fmt.Sprintf("package %s\n\nimport _ \"unsafe\"\n", pkg)
	for _, signature := range signatures {
		name, _, _ := strings.Cut(signature, "(")
		text += fmt.Sprintf("\n//go:linkname %s runtime.%[1]s\nfunc %s\n", name, signature)
	}
	return text
}
