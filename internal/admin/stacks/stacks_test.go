package stacks

import (
	"strings"
	"sync"
	"testing"
)

// counter has a lock that the test holds.
type counter struct {
	mu sync.RWMutex
	n  int
}

func (v *counter) hold(entered chan<- struct{}, release <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	close(entered)
	<-release
	v.n++
}

func (v *counter) value() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.n
}

func TestStackDumpIdentifiesLockHolderAndWaiters(t *testing.T) {
	v, other := new(counter), new(counter)
	entered, otherEntered, release := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() { v.hold(entered, release) })
	work.Go(func() { other.hold(otherEntered, release) })
	<-entered
	<-otherEntered
	for range 3 {
		work.Go(func() { v.value() })
	}
	var lock Lock
	awaited := ""
	for lock.Waiting < 3 { // wait until all readers block
		lock = Lock{}
		p := Look()
		awaited = p.Awaited("stacks.(*counter).value")
		for _, l := range p.Locks {
			if l.Of == "stacks.counter" {
				lock = l
			}
		}
	}
	close(release)
	work.Wait()
	if len(lock.Holders) != 1 || lock.Holders[0].In != "stacks.(*counter).hold" ||
		lock.Holders[0].State != "chan receive" {
		t.Errorf("holders = %+v, want one in hold, blocked on a channel", lock.Holders)
	}
	text := lock.String()
	if awaited != text {
		t.Errorf("Awaited() = %s, want %s", awaited, text)
	}
	if !strings.HasPrefix(text, "3 goroutines wait for a lock of stacks.counter, in stacks.(*counter).value; it may be held by goroutine ") {
		t.Errorf("String() = %s, want 3 waiters and the holder", text)
	}
}

func TestReadParsesGoroutineDump(t *testing.T) {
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

a line in an unknown format
`)
	if len(p.all) != 2 || len(p.Locks) != 1 {
		t.Fatalf("read() = %+v, want 2 goroutines and 1 lock", p)
	}
	const want = "one goroutine waits for a lock of store.Store[...], in store.(*Store[...]).Get; it may be held by goroutine 8, which is in net.(*conn).Read [IO wait]"
	if l := p.Locks[0]; l.String() != want || l.Minutes != 12 {
		t.Errorf("lock = %s for %d minutes, want %s for 12", l.String(), l.Minutes, want)
	}
	if w, ok := p.Inside("store.(*Store[...]).load.func2"); !ok || w.ID != 8 {
		t.Errorf("Inside() = %+v, %v, want goroutine 8", w, ok)
	}
	if awaited := p.Awaited("store.(*Store[...]).load"); awaited != "see goroutine 8, which is in net.(*conn).Read [IO wait]" {
		t.Errorf("Awaited() = %s, want goroutine 8", awaited)
	}
	if _, ok := p.Inside("store.(*Store[...]).save"); ok || p.Awaited("store.save") != "" {
		t.Error("Inside or Awaited found a goroutine in a function that is not running")
	}
}

// The runtime prints "_" for a receiver that it cannot locate, as in a method with large arguments.
func TestWaiterWithUnknownReceiverIsNotListedAsHolder(t *testing.T) {
	p := read(`goroutine 1 [sync.RWMutex.RLock]:
example.com/x/tree.(*Tree).Read(_, {{0x1, 0x2}})

goroutine 2 [sync.RWMutex.RLock]:
example.com/x/tree.(*Tree).Zxid(0xc000)

goroutine 3 [chan receive]:
example.com/x/tree.(*Tree).Apply(0xc000)
`)
	if len(p.Locks) == 0 {
		t.Fatal("read() found no lock")
	}
	for _, l := range p.Locks {
		if len(l.Holders) != 1 || l.Holders[0].ID != 3 {
			t.Errorf("lock = %s, want goroutine 3 as the only possible holder", l.String())
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("goroutine 1 [running]:\nmain.main()\n\t/x.go:1 +0x1\n\ngoroutine [")
	f.Add("goroutine 1 [sync.Mutex.Lock]:\na.(*b(")
	f.Fuzz(func(_ *testing.T, text string) { read(text) })
}
