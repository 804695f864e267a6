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

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func key(b byte, size int) []byte { return bytes.Repeat([]byte{b}, size) }

// recordingConn records the bytes that are written to a connection.
type recordingConn struct {
	net.Conn
	sent bytes.Buffer
}

func (r *recordingConn) Write(b []byte) (int, error) {
	r.sent.Write(b)
	return r.Conn.Write(b)
}

// runHandshake performs a handshake over a pipe. It returns the protocol that the listener saw, the
// bytes that the dialer sent, and each side's error.
func runHandshake(proto Protocol, dialer, listener Keys) (got Protocol, sent []byte, dialErr,
	listenErr error) {
	a, b := net.Pipe()
	var work sync.WaitGroup
	work.Go(func() {
		defer b.Close()
		var first [1]byte
		if _, listenErr = io.ReadFull(b, first[:]); listenErr == nil {
			got, listenErr = verify(b, listener, noTLS)
		}
	})
	r := &recordingConn{Conn: a}
	dialErr = prove(r, proto, dialer, false)
	a.Close()
	work.Wait()
	return got, r.sent.Bytes(), dialErr, listenErr
}

func TestHandshakeRequiresSharedKey(t *testing.T) {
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
		proto, _, dialErr, listenErr := runHandshake(Raft, c.dialer, c.listener)
		if c.ok && (dialErr != nil || listenErr != nil || proto != Raft) {
			t.Errorf("dialer keys %v, listener keys %v: handshake = %v, %v, %v; want Raft and no errors", c.dialer, c.listener, proto, dialErr, listenErr)
		}
		if !c.ok && (!errors.Is(dialErr, ErrKey) || listenErr == nil) {
			t.Errorf("dialer keys %v, listener keys %v: errors = %v, %v; want ErrKey and a listener error", c.dialer, c.listener, dialErr, listenErr)
		}
	}
}

// scriptedPeer is a stream that returns fixed input and records its output.
type scriptedPeer struct {
	io.Reader
	sent bytes.Buffer
}

func (a *scriptedPeer) Write(b []byte) (int, error) { return a.sent.Write(b) }

func TestHandshakeRejectsReplayedAndReflectedProofs(t *testing.T) {
	keys := Keys{key(1, 32)}
	_, sent, dialErr, listenErr := runHandshake(Raft, keys, keys)
	if dialErr != nil || listenErr != nil {
		t.Fatal(dialErr, listenErr)
	}
	if _, err := verify(&scriptedPeer{Reader: bytes.NewReader(sent[1:])}, keys,
		noTLS); !errors.Is(err, ErrKey) {
		t.Errorf("verify of a replayed dialer = %v, want ErrKey", err)
	}
	// Reflect the listener's own proof back to it.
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
		t.Errorf("verify of a reflected proof = %v, want ErrKey", err)
	}
	// Replay the listener's earlier challenge to a new dialer.
	if err := prove(&scriptedPeer{Reader: bytes.NewReader(challenge[:])}, Raft, keys,
		false); !errors.Is(err, ErrKey) {
		t.Errorf("prove to a replayed listener = %v, want ErrKey", err)
	}
	// A proof is valid only for the protocol that it was made for.
	_, sent, _, _ = runHandshake(Raft, keys, keys)
	hello := bytes.Clone(sent[:helloSize])
	hello[2] = byte(Gossip)
	nonce := make([]byte, nonceSize)
	if bytes.Equal(proof(keys[0], "dialer", hello, nonce),
		proof(keys[0], "dialer", sent[:helloSize], nonce)) {
		t.Error("the proofs for two protocols are equal, want them to differ")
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

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	all strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(b)
}

func (l *logBuffer) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.all.String(), s)
}

// A peer without the key receives nothing on any protocol, and the rejections are logged once.
func TestKeyedPortRejectsPeersWithoutKey(t *testing.T) {
	var log logBuffer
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
		t.Errorf("read = %q, %v; want hello", b, err)
	}

	if _, err := open(Keys{key(3, 32)}).Dial(t.Context(), Strong, addr); !errors.Is(err, ErrKey) {
		t.Errorf("Dial with a wrong key = %v, want ErrKey", err)
	}
	for range 5 {
		for _, proto := range []Protocol{Raft, Strong, Records, Sessions, Hello, Gossip} {
			c, err := open(nil).Dial(t.Context(), proto, addr)
			if err != nil {
				t.Fatal(err)
			}
			if n, err := c.Read(b[:]); err == nil {
				t.Errorf("%v stream without a key received %q, want it closed", proto, b[:n])
			}
			c.Close()
		}
	}
	if n := log.count("the peer presented no cluster key"); n != 1 {
		t.Errorf("the rejection was logged %d times, want once", n)
	}
	if _, err := member.Dial(t.Context(), Strong, open(nil).Addr().String()); err == nil {
		t.Error("Dial to a member without a key succeeded, want an error")
	}
	// No rejected stream reached the listener.
	l := member.Listener(Strong)
	if n := len(l.(*listener).streams); n != 0 {
		t.Errorf("queued streams = %d, want 0", n)
	}
}

// silentNetwork accepts every dial and never responds.
type silentNetwork struct{ Network }

func (silentNetwork) Dial(context.Context, string) (net.Conn, error) {
	a, b := net.Pipe()
	go io.Copy(io.Discard, b) // until the dialer closes its side
	return a, nil
}

func TestUnansweredHandshakeEndsOnCancelOrTimeout(t *testing.T) {
	p := open(t, silentNetwork{System()}, Options{Keys: Keys{key(1, 32)}})
	ctx, cancel := context.WithCancel(t.Context())
	running := make(chan error, 1)
	go func() {
		_, err := p.Dial(ctx, Raft, "nobody")
		running <- err
	}()
	cancel()
	if err := <-running; !errors.Is(err, context.Canceled) {
		t.Errorf("Dial() = %v, want Canceled", err)
	}
	faketime.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		go io.Copy(io.Discard, b)
		defer a.Close()
		if err := withHandshakeTimeout(t.Context(), a,
			func() error { return p.announce(a, Raft) }); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("handshake = %v, want ErrDeadlineExceeded", err)
		}
	})
}

// FuzzHandshake checks that neither side accepts input made without the key, or reads beyond the
// handshake.
func FuzzHandshake(f *testing.F) {
	keys := Keys{key(1, 32), key(2, 16)}
	_, sent, _, _ := runHandshake(Raft, keys, keys)
	f.Add(sent[1:])
	f.Add(make([]byte, helloSize+proofSize))
	f.Add(append([]byte{handshakeVersion}, make([]byte, challengeSize)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		if proto, err := verify(&scriptedPeer{Reader: r}, keys, noTLS); err == nil {
			t.Fatalf("verify accepted a %v stream without the key", proto)
		}
		if read := len(b) - r.Len(); read > helloSize-1+proofSize {
			t.Fatalf("the listener read %d bytes, want no more than the handshake", read)
		}
		r = bytes.NewReader(b)
		if err := prove(&scriptedPeer{Reader: r}, Raft, keys, false); err == nil {
			t.Fatal("prove accepted a listener without the key")
		}
		if read := len(b) - r.Len(); read > challengeSize {
			t.Fatalf("the dialer read %d bytes, want no more than the challenge", read)
		}
	})
}
