package stacks

import (
	"strings"
	"sync"
	"testing"
)

// vault has a lock that somebody keeps.
type vault struct {
	mu   sync.RWMutex
	gold int
}

func (v *vault) keep(entered chan<- struct{}, until <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	close(entered)
	<-until
	v.gold++
}

func (v *vault) look() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.gold
}

func TestWhoHoldsALock(t *testing.T) {
	v, other := new(vault), new(vault)
	entered, beside, until := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() { v.keep(entered, until) })
	work.Go(func() { other.keep(beside, until) })
	<-entered
	<-beside
	for range 3 {
		work.Go(func() { v.look() })
	}
	var lock Lock
	why := ""
	for lock.Waiting < 3 { // until they have come to it
		lock = Lock{}
		p := Look()
		why = p.Awaited("stacks.(*vault).look")
		for _, l := range p.Locks {
			if l.Of == "stacks.vault" {
				lock = l
			}
		}
	}
	close(until)
	work.Wait()
	if len(lock.Holders) != 1 || lock.Holders[0].In != "stacks.(*vault).keep" ||
		lock.Holders[0].State != "chan receive" {
		t.Errorf("held by %+v", lock.Holders)
	}
	text := lock.String()
	if why != text {
		t.Errorf("a goroutine that waits: %s", why)
	}
	if !strings.HasPrefix(text, "3 goroutines wait for a lock of stacks.vault, in stacks.(*vault).look; it may be held by goroutine ") {
		t.Error(text)
	}
}

func TestParse(t *testing.T) {
	p := read(`goroutine 7 gp=0xc0001 m=nil [sync.Mutex.Lock, 12 minutes, locked to thread]:
sync.runtime_SemacquireMutex(0xc0004?, 0x0?, 0x1?)
	/go/src/runtime/sema.go:95 +0x25
sync.(*Mutex).Lock(...)
	/go/src/sync/mutex.go:46
example.com/x/store.(*Store[...]).Get(0xc0005000, {0x5, 0x2})
	/x/store.go:9 +0x1d
created by main.main in goroutine 1
	/x/main.go:5 +0x2d

goroutine 8 [IO wait]:
internal/poll.runtime_pollWait(0x7f, 0x72)
	/go/src/runtime/netpoll.go:351 +0x85
net.(*conn).Read(0xc0007, {0xc1, 0x2, 0x3})
	/go/src/net/net.go:1 +0x1
example.com/x/store.(*Store[...]).load.func2()
	/x/store.go:19 +0x1d

what a later release says
`)
	if len(p.all) != 2 || len(p.Locks) != 1 {
		t.Fatalf("%+v", p)
	}
	const want = "one goroutine waits for a lock of store.Store[...], in store.(*Store[...]).Get; it may be held by goroutine 8, which is in net.(*conn).Read [IO wait]"
	if l := p.Locks[0]; l.String() != want || l.Minutes != 12 {
		t.Errorf("%s, for %d minutes", l.String(), l.Minutes)
	}
	if w, ok := p.Inside("store.(*Store[...]).load.func2"); !ok || w.ID != 8 {
		t.Errorf("%+v, %v", w, ok)
	}
	if why := p.Awaited("store.(*Store[...]).load"); why != "see goroutine 8, which is in net.(*conn).Read [IO wait]" {
		t.Error(why)
	}
	if _, ok := p.Inside("store.(*Store[...]).save"); ok || p.Awaited("store.save") != "" {
		t.Error("a function in which nobody is")
	}
}

func FuzzParse(f *testing.F) {
	f.Add("goroutine 1 [running]:\nmain.main()\n\t/x.go:1 +0x1\n\ngoroutine [")
	f.Add("goroutine 1 [sync.Mutex.Lock]:\na.(*b(")
	f.Fuzz(func(_ *testing.T, text string) { read(text) })
}
