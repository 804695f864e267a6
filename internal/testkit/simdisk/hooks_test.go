package simdisk

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestInterceptedWriteTakesEffectBetweenHooks(t *testing.T) {
	for _, done := range []bool{false, true} {
		for _, crash := range []bool{false, true} {
			faketime.Test(t, func(t *testing.T) {
				d := New(1, time.Millisecond)
				d.SetHooks(Hooks{Intercept: func(c Call) Injection {
					if c.Op != AppendLog || c.Done != done {
						return Injection{}
					}
					if crash {
						d.Crash(TailLost)
					}
					return Injection{Err: syscall.EIO}
				}})
				log, _, _ := d.Open()
				if err := log.StoreLogs(entries(1, 2)); !errors.Is(err, syscall.EIO) {
					t.Errorf("StoreLogs = %v, want EIO", err)
				}
				log, _, _ = d.Open()
				if stored := last(t, log) == 2; stored != done {
					t.Errorf("fault with Done=%v and crash=%v: stored = %v, want %v",
						done, crash, stored, done)
				}
			})
		}
	}
}

func TestDelayBlocksOneCallUntilCrash(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := New(1, time.Millisecond)
		var changes []string
		d.SetHooks(Hooks{
			Intercept: func(c Call) Injection {
				if string(c.Value) == "slow" {
					return Injection{Delay: time.Hour}
				}
				return Injection{}
			},
			Changed: func(c Contents, crashed bool) {
				changes = append(changes, string(c.Stable["key"]))
			},
		})
		_, stable, _ := d.Open()
		start, returned := time.Now(), make(chan error)
		go func() { returned <- stable.Set([]byte("key"), []byte("slow")) }()
		synctest.Wait()
		if err := stable.Set([]byte("key"), []byte("fast")); err != nil {
			t.Fatal(err)
		}
		d.Crash(TailKept)
		<-returned
		if took := time.Since(start); took != time.Millisecond {
			t.Errorf("both writes took %v, want 1ms", took)
		}
		if want := []string{"fast", "fast"}; !slices.Equal(changes, want) {
			t.Errorf("values after the write and the crash = %q, want %q", changes, want)
		}
	})
}
