package eventual

import "testing"

// Who is up to date, and misses more than the outbox holds, compares at once.
func TestMoreThanTheOutboxHolds(t *testing.T) {
	s := &replicator{t: single(t), peers: make(map[string]*peer), outboxGrew: make(chan struct{}, 1)}
	p := &peer{s: s, behind: make(chan struct{}, 1)}
	s.peers["m2"] = p
	if l, lost := s.next(p); l != nil || lost || !p.upToDate {
		t.Fatalf("with nothing to send: %+v, %v", l, lost)
	}
	rs := instances(maxOutbox>>20 + 2)
	for _, r := range rs {
		r.Data = make([]byte, 1<<20)
	}
	s.send(rs)
	if s.bytes > maxOutbox {
		t.Errorf("the outbox has %d bytes", s.bytes)
	}
	s.broadcast()
	select {
	case <-p.behind:
	default:
		t.Fatal("nobody sends it")
	}
	if _, lost := s.next(p); !lost {
		t.Error("it does not compare")
	}
}
