package peernet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

func key(b byte, size int) []byte { return bytes.Repeat([]byte{b}, size) }

// recorded is one side of a stream, and what it has sent.
type recorded struct {
	net.Conn
	sent bytes.Buffer
}

func (r *recorded) Write(b []byte) (int, error) {
	r.sent.Write(b)
	return r.Conn.Write(b)
}

// shake is a whole handshake; the two errors are the dialer's and the listener's.
func shake(proto Protocol, dialer, listener Keys) (got Protocol, sent []byte, dialed, listened error) {
	a, b := net.Pipe()
	var work sync.WaitGroup
	work.Go(func() {
		defer b.Close()
		var first [1]byte
		if _, listened = io.ReadFull(b, first[:]); listened == nil {
			got, listened = verify(b, listener, noTLS)
		}
	})
	r := &recorded{Conn: a}
	dialed = prove(r, proto, dialer, false)
	a.Close()
	work.Wait()
	return got, r.sent.Bytes(), dialed, listened
}

func TestHandshake(t *testing.T) {
	old, next, foreign := key(1, 16), key(2, 32), key(3, 24)
	for _, c := range []struct {
		dialer, listener Keys
		ok               bool
	}{
		{Keys{old}, Keys{old}, true},
		{Keys{old}, Keys{old, next}, true},
		{Keys{old, next}, Keys{old}, true},
		{Keys{old, next}, Keys{next, old}, true},
		{Keys{next, old}, Keys{next}, true},
		{Keys{foreign}, Keys{old, next}, false},
		{Keys{old, next}, Keys{foreign}, false},
		{Keys{key(1, 32)}, Keys{old}, false},
	} {
		proto, _, dialed, listened := shake(Raft, c.dialer, c.listener)
		if c.ok && (dialed != nil || listened != nil || proto != Raft) {
			t.Errorf("%v with %v: %v, %v, %v", c.dialer, c.listener, proto, dialed, listened)
		}
		if !c.ok && (!errors.Is(dialed, ErrKey) || listened == nil) {
			t.Errorf("%v with %v: %v, %v", c.dialer, c.listener, dialed, listened)
		}
	}
}

// answerTo is the other side of a stream: it reads nothing but this.
type answerTo struct {
	io.Reader
	sent bytes.Buffer
}

func (a *answerTo) Write(b []byte) (int, error) { return a.sent.Write(b) }

// TestHandshakeCannotBeRepeated: neither what a member once sent, nor what the other side sends
// now, is good for a stranger.
func TestHandshakeCannotBeRepeated(t *testing.T) {
	keys := Keys{key(1, 32)}
	_, sent, dialed, listened := shake(Raft, keys, keys)
	if dialed != nil || listened != nil {
		t.Fatal(dialed, listened)
	}
	if _, err := verify(&answerTo{Reader: bytes.NewReader(sent[1:])}, keys, noTLS); !errors.Is(err, ErrKey) {
		t.Errorf("a recorded dialer: %v", err)
	}
	// The listener's own proof, sent back.
	a, b := net.Pipe()
	defer a.Close()
	done := make(chan error, 1)
	go func() {
		_, err := verify(b, keys, noTLS)
		done <- err
	}()
	if _, err := a.Write(sent[1:helloSize]); err != nil {
		t.Fatal(err)
	}
	var challenge [challengeSize]byte
	if _, err := io.ReadFull(a, challenge[:]); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Write(challenge[1+nonceSize:]); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, ErrKey) {
		t.Errorf("its own proof: %v", err)
	}
	// A listener that was heard before, to a dialer of now.
	if err := prove(&answerTo{Reader: bytes.NewReader(challenge[:])}, Raft, keys, false); !errors.Is(err, ErrKey) {
		t.Errorf("a recorded listener: %v", err)
	}
	// Another protocol than the one that was proven.
	_, sent, _, _ = shake(Raft, keys, keys)
	hello := bytes.Clone(sent[:helloSize])
	hello[2] = byte(Gossip)
	nonce := make([]byte, nonceSize)
	if bytes.Equal(proof(keys[0], "dialer", hello, nonce), proof(keys[0], "dialer", sent[:helloSize], nonce)) {
		t.Error("the protocol is not part of the proof")
	}
}

func open(t *testing.T, n Network, o Options) *Port {
	t.Helper()
	p, err := Open(n, "127.0.0.1:0", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// lines is a log that a test reads.
type lines struct {
	mu  sync.Mutex
	all strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(b)
}

func (l *lines) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.all.String(), s)
}

// TestPortOfKeys: streams are only for who has a key; who has none gets nothing, whatever it says,
// and the member's log tells it once a while.
func TestPortOfKeys(t *testing.T) {
	var log lines
	open := func(keys Keys) *Port {
		return open(t, System(), Options{Keys: keys, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	}
	member := open(Keys{key(1, 32)})
	addr := member.Addr().String()
	c, err := open(Keys{key(2, 32), key(1, 32)}).Dial(t.Context(), Strong, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	s, err := member.Listener(Strong).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var b [5]byte
	if _, err := io.ReadFull(s, b[:]); err != nil || string(b[:]) != "hello" {
		t.Errorf("%q, %v", b, err)
	}

	if _, err := open(Keys{key(3, 32)}).Dial(t.Context(), Strong, addr); !errors.Is(err, ErrKey) {
		t.Errorf("with another key: %v", err)
	}
	for range 5 {
		for _, proto := range []Protocol{Raft, Strong, Records, Sessions, Hello, Gossip} {
			c, err := open(nil).Dial(t.Context(), proto, addr)
			if err != nil {
				t.Fatal(err)
			}
			if n, err := c.Read(b[:]); err == nil {
				t.Errorf("without a key, %v: heard %q", proto, b[:n])
			}
			c.Close()
		}
	}
	if n := log.count("the peer presented no cluster key"); n != 1 {
		t.Errorf("told %d times", n)
	}
	if _, err := member.Dial(t.Context(), Strong, open(nil).Addr().String()); err == nil {
		t.Error("spoke to a member without a key")
	}
	// Nothing of all that was handed over.
	l := member.Listener(Strong)
	if n := len(l.(*listener).streams); n != 0 {
		t.Errorf("%d streams of strangers", n)
	}
}

// mute is a network where whoever is dialled accepts and says nothing.
type mute struct{ Network }

func (mute) Dial(context.Context, string) (net.Conn, error) {
	a, b := net.Pipe()
	go io.Copy(io.Discard, b) // until the dialer closes its side
	return a, nil
}

// TestDialOfASilentMember: a handshake that is not answered ends with its context, or with its own
// bound.
func TestDialOfASilentMember(t *testing.T) {
	p := open(t, mute{System()}, Options{Keys: Keys{key(1, 32)}})
	ctx, cancel := context.WithCancel(t.Context())
	running := make(chan error, 1)
	go func() {
		_, err := p.Dial(ctx, Raft, "nobody")
		running <- err
	}()
	cancel()
	if err := <-running; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		go io.Copy(io.Discard, b)
		defer a.Close()
		if err := withHandshakeTimeout(t.Context(), a, func() error { return p.announce(a, Raft) }); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}

// FuzzHandshake: no bytes but those of who has the key pass either side, and none are read beyond
// the handshake.
func FuzzHandshake(f *testing.F) {
	keys := Keys{key(1, 32), key(2, 16)}
	_, sent, _, _ := shake(Raft, keys, keys)
	f.Add(sent[1:])
	f.Add(make([]byte, helloSize+proofSize))
	f.Add(append([]byte{handshakeVersion}, make([]byte, challengeSize)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		if proto, err := verify(&answerTo{Reader: r}, keys, noTLS); err == nil {
			t.Fatalf("a stranger's stream of %v", proto)
		}
		if read := len(b) - r.Len(); read > helloSize-1+proofSize {
			t.Fatalf("the listener has read %d bytes", read)
		}
		r = bytes.NewReader(b)
		if err := prove(&answerTo{Reader: r}, Raft, keys, false); err == nil {
			t.Fatal("believed a stranger")
		}
		if read := len(b) - r.Len(); read > challengeSize {
			t.Fatalf("the dialer has read %d bytes", read)
		}
	})
}
