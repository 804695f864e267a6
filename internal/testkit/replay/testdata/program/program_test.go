// Package program is a small search, with which the tests of the replay tool check the runtime.
package program

import (
	"crypto/rand"
	"flag"
	"fmt"
	"hash/crc32"
	"log/slog"
	legacyrand "math/rand"
	mathrand "math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	_ = flag.Bool("search.safety", false, "ignored")
	_ = flag.Bool("search.replay", false, "ignored")
	_ = flag.Uint64("program.seed", 0, "ignored")
	_ = flag.Uint64("program.seeds", 0, "ignored")

	noisy = flag.Bool("noisy", false, "log, allocate and use maps between the steps")
)

var garbage [][]byte

func makeNoise(t *testing.T) {
	t.Helper()
	if *noisy {
		garbage = append(garbage, make([]byte, 1+time.Now().Nanosecond()%100))
		t.Logf("%v", map[*int]int{new(int): 1, new(int): 2})
		slog.New(slog.NewJSONHandler(os.Stderr, nil)).Info("step", "value", struct{ N []int }{})
		fmt.Println("step")
	}
}

// TestChoices reports a checksum of everything that the runtime has chosen.
func TestChoices(t *testing.T) {
	type key struct {
		pointer *int
		flag    bool
	}
	choices := crc32.NewIEEE()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.RWMutex
		var workers sync.WaitGroup
		byPointer, byName := make(map[key]int), make(map[string]int)
		closed := make(chan struct{})
		close(closed)
		for worker := range 8 {
			workers.Go(func() {
				for step := range 200 {
					time.Sleep(time.Millisecond)
					makeNoise(t)
					branch := 0
					select {
					case <-closed:
					case <-closed:
						branch = 1
					}
					mu.Lock()
					byPointer[key{pointer: new(int)}], byName[rand.Text()] = step, step
					fmt.Fprint(choices, worker, branch, mathrand.Int(), legacyrand.Int(), time.Now())
					mu.Unlock()
				}
			})
		}
		workers.Wait()
		for _, step := range byPointer {
			fmt.Fprint(choices, step)
		}
		for name := range byName {
			fmt.Fprint(choices, name)
		}
	})
	t.Logf("TestChoices checked %d choices", choices.Sum32())
}

// TestLostUpdate has a race between two critical sections, and panics if it occurs.
func TestLostUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var workers sync.WaitGroup
		counter := 0
		for range 4 {
			workers.Go(func() {
				for range 1000 {
					mu.Lock()
					read := counter
					mu.Unlock()
					mu.Lock()
					counter = read + 1
					mu.Unlock()
				}
			})
		}
		workers.Wait()
		if counter != 4000 {
			panic(fmt.Sprint("counter = ", counter))
		}
	})
	t.Log("TestLostUpdate checked 1 counters")
}

// TestQuiescence relies on synctest.Wait, and ends with goroutines that have not started yet.
func TestQuiescence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		counter := 0
		increment := func() {
			mu.Lock()
			defer mu.Unlock()
			counter++
		}
		for want := 1; want <= 10000; want++ {
			go increment()
			time.Sleep(time.Microsecond)
			synctest.Wait()
			if counter != want {
				t.Fatalf("counter after Wait = %d, want %d", counter, want)
			}
		}
		time.Sleep(time.Microsecond)
		for range 10000 {
			go increment()
		}
		time.Sleep(time.Microsecond)
	})
	t.Log("TestQuiescence checked 1 counters")
}
