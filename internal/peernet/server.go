package peernet

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
)

// concurrency is the maximum number of unordered calls that are handled concurrently per
// connection. At the limit, the server stops reading from the connection.
const concurrency = 64

// Handler handles one RPC. The caller receives any error as a RemoteError.
type Handler func(ctx context.Context, from net.Addr, body []byte) ([]byte, error)

// Method configures the handler of an RPC method. By default, calls run concurrently. Ordered calls
// run one at a time on the connection's reader goroutine, so they must not block. Idle, which
// requires Ordered, lets empty replies be delayed and batched with a later frame.
type Method struct {
	Handle  Handler
	Ordered bool
	Idle    bool
	// Quick, if not nil, is tried first on the connection's reader goroutine, and must not block.
	// If ok is false, the call goes to Handle.
	Quick func(body []byte) (reply []byte, ok bool)
}

// Server serves RPCs until it is closed.
type Server struct {
	l       net.Listener
	methods map[byte]Method
	log     *slog.Logger
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup

	mu    sync.Mutex
	conns map[net.Conn]struct{} // guarded by mu; nil after Close
}

// Serve starts serving the given methods on the connections that l accepts.
func Serve(l net.Listener, methods map[byte]Method, log *slog.Logger) *Server {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	s := &Server{l: l, methods: methods, log: log, conns: make(map[net.Conn]struct{})}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.work.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if !s.track(c) {
				c.Close()
				return
			}
			s.work.Go(func() { s.serve(c) })
		}
	})
	return s
}

func (s *Server) track(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		return false
	}
	s.conns[c] = struct{}{}
	return true
}

// Close closes the listener and all connections, cancels the handlers' contexts, and waits for the
// handlers to return.
func (s *Server) Close() error {
	s.stop()
	err := s.l.Close()
	s.mu.Lock()
	for c := range s.conns {
		c.Close()
	}
	s.conns = nil
	s.mu.Unlock()
	s.work.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func (s *Server) serve(c net.Conn) {
	ctx, cancel := context.WithCancel(s.ctx)
	out := newWriter(c)
	var calls sync.WaitGroup
	defer func() {
		cancel()
		c.Close()
		calls.Wait()
		out.close()
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
	}()

	slots := make(chan struct{}, concurrency)
	progress := &progressReporter{from: c, out: out}
	in := bufio.NewReaderSize(progress, 64<<10)
	for {
		f, err := readFrame(in)
		progress.restart()
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				s.log.Debug("a connection from another member was closed",
					"from", c.RemoteAddr(), "err", err)
			}
			return
		}

		m, ok := s.methods[f.method]
		send := out.send
		if f.call == oneWayCall {
			send = func(frame) bool { return true }
		}
		if m.Quick != nil {
			if body, ok := m.Quick(f.body); ok {
				send(frame{call: f.call, method: replyOK, body: body})
				continue
			}
		}

		switch {
		case !ok:
			send(failure(f.call, &RemoteError{Text: "unknown method", Code: CodeUnknownMethod}))
		case m.Ordered:
			switch a := s.answer(ctx, c, m, f); {
			case m.Idle && f.call != oneWayCall && a.method == replyOK && len(a.body) == 0:
				out.sendDeferred(a)
			default:
				send(a)
			}
		default:
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			calls.Go(func() {
				send(s.answer(ctx, c, m, f))
				<-slots
			})
		}
	}
}

func (s *Server) answer(ctx context.Context, c net.Conn, m Method, f frame) frame {
	body, err := m.Handle(ctx, c.RemoteAddr(), f.body)
	if err != nil {
		re, ok := errors.AsType[*RemoteError](err)
		if !ok {
			re = &RemoteError{Text: err.Error()}
		}
		return failure(f.call, re)
	}
	return frame{call: f.call, method: replyOK, body: body}
}
