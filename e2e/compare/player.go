package compare

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// Player runs stories against one server or cluster, one at a time.
type Player struct {
	Addr string
	// Others lists further members of the cluster. Connection B uses the first, C the second, and
	// so on, wrapping around to Addr.
	Others []string
	// Patience is the time after which a connection is recorded as silent. The default is 8 s.
	Patience time.Duration
}

// Heard holds the frames that one connection received at one line of a story.
type Heard struct {
	Step   int // line number, from 1; 0 is the setup
	Conn   string
	Frames []Frame
}

// Transcript holds the frames that a story's connections received, in the order of reading.
type Transcript struct {
	Root     string
	From, To int64 // start and end, in milliseconds since the Unix epoch
	Heard    []Heard
	// sessions and secrets map session IDs and passwords to the connection that opened them.
	sessions map[int64]string
	secrets  map[string]string
}

// storyRun is one run of a story.
type storyRun struct {
	*Player
	variables
	Transcript
	conns map[string]*clientConn
	// opened holds the last session of each connection, even of a dropped one.
	opened map[string]jute.ConnectResponse
	probe  int32 // xid of the last probe request, whose response marks the end of a step
}

const firstProbe = 0x40000000

// Play creates the znode root and runs s below it. It returns an error only if the story cannot be
// run.
func (p *Player) Play(s *Story, root string) (*Transcript, error) {
	pl := &storyRun{Player: p, root: root, marks: map[string]int64{},
		conns: map[string]*clientConn{}, opened: map[string]jute.ConnectResponse{}, probe: firstProbe}
	pl.Transcript = Transcript{Root: root, From: time.Now().UnixMilli(),
		sessions: map[int64]string{0: "none"},
		secrets:  map[string]string{string(make([]byte, jute.PasswordLen)): "zeros"}}
	defer pl.closeAll()
	first, err := ParseLine("setup create2 $ data=root")
	if err != nil {
		return nil, err
	}
	if err := pl.line(0, &first); err != nil {
		return nil, err
	}
	pl.closeSession("setup")
	for i := range s.Lines {
		if err := pl.line(i+1, &s.Lines[i]); err != nil {
			return nil, fmt.Errorf("line %d: %q: %w", i+1, s.Lines[i].String(), err)
		}
	}
	pl.To = time.Now().UnixMilli()
	return &pl.Transcript, nil
}

// closeAll closes all sessions, so that they cannot affect the next story.
func (pl *storyRun) closeAll() {
	for _, name := range slices.Sorted(maps.Keys(pl.conns)) {
		pl.closeSession(name)
	}
}

func (pl *storyRun) closeSession(name string) {
	c := pl.conns[name]
	delete(pl.conns, name)
	if !c.finished && !c.unframed {
		h := jute.RequestHeader{Xid: 1, Op: jute.OpCloseSession}
		c.queue(h.Append(nil))
		_ = c.flush() // the session may already be closed
		timeout := time.After(disconnectTimeout)
		for open := true; open; {
			select {
			case _, open = <-c.frames:
			case <-timeout:
				open = false
			}
		}
	}
	c.nc.Close()
	for range c.frames { // wait for the reader to exit
	}
}

func (pl *storyRun) responseTimeout() time.Duration {
	if pl.Patience == 0 {
		return 8 * time.Second
	}
	return pl.Patience
}

// line executes l, and then reads from all connections, starting with that of l.
func (pl *storyRun) line(step int, l *Line) error {
	switch l.Verb {
	case "word":
		return pl.word(step, l)
	case "connect":
		if old := pl.conns[l.Conn]; old != nil {
			pl.drop(l.Conn)
		}
		if err := pl.connect(step, l); err != nil {
			return err
		}
	default:
		if pl.conns[l.Conn] == nil {
			if err := pl.connect(step, &Line{Conn: l.Conn, Keys: map[string]string{}}); err != nil {
				return err
			}
		}
	}
	c := pl.conns[l.Conn]
	unsolicited := false
	switch l.Verb {
	case "connect":
	case "drop":
		pl.drop(l.Conn)
	case "send":
		b, err := hex.DecodeString(strings.Join(l.Args, ""))
		if err != nil {
			return err
		}
		c.unsent = append(c.unsent, b...)
		c.unframed = true
	case "listen":
		unsolicited = true
	default:
		if c.finished {
			pl.record(step, l.Conn, Frame{Kind: "over"})
			return nil
		}
		c.xid++
		q, err := pl.encode(l, c.xid)
		if err != nil {
			return err
		}
		c.pending = append(c.pending, q)
		c.queue(q.body)
		if l.Mark != "" {
			defer func() { pl.marks[l.Mark] = c.last }()
		}
	}
	if l.More {
		return nil
	}
	switch c := pl.conns[l.Conn]; {
	case c == nil:
	case c.unframed && !unsolicited:
		_ = c.flush() // the reader sees the failure too
	default:
		pl.listen(step, l.Conn, unsolicited)
	}
	for _, name := range slices.Sorted(maps.Keys(pl.conns)) {
		if name != l.Conn && !pl.conns[name].unframed {
			pl.listen(step, name, false)
		}
	}
	return nil
}

// drop closes a connection without closing its session.
func (pl *storyRun) drop(name string) {
	c := pl.conns[name]
	delete(pl.conns, name)
	c.nc.Close()
	for range c.frames { // wait for the reader to exit
	}
}

func (pl *storyRun) record(step int, conn string, f Frame) {
	if n := len(pl.Heard); n == 0 || pl.Heard[n-1].Step != step || pl.Heard[n-1].Conn != conn {
		pl.Heard = append(pl.Heard, Heard{Step: step, Conn: conn})
	}
	h := &pl.Heard[len(pl.Heard)-1]
	h.Frames = append(h.Frames, f)
}

// addr returns the server address for a connection.
func (p *Player) addr(conn string) string {
	if n := (int(conn[0]) - 'A') % (len(p.Others) + 1); n > 0 {
		return p.Others[n-1]
	}
	return p.Addr
}

// connect opens a connection and performs the handshake.
func (pl *storyRun) connect(step int, l *Line) error {
	nc, err := net.Dial("tcp", pl.addr(l.Conn))
	if err != nil {
		return err
	}
	c := &clientConn{nc: nc, frames: make(chan []byte, 64)}
	go c.read()
	pl.conns[l.Conn] = c
	if l.Keys["silent"] != "" { // no handshake
		c.unframed = true
		return nil
	}
	e := encoder{variables: &pl.variables, line: l}
	q := jute.ConnectRequest{
		ProtocolVersion: int32(e.number("version", 0)), LastZxidSeen: e.number("zxid", 0),
		Timeout:   int32(e.number("timeout", 10000)),
		SessionID: e.number("session", 0), Password: make([]byte, jute.PasswordLen),
		HasReadOnly: e.number("len", 45) > 44, ReadOnly: l.Keys["ro"] != "",
	}
	if as := l.Keys["as"]; as != "" {
		id := pl.opened[as] // the zero value requests a new session
		q.SessionID, q.Password = id.SessionID, slices.Clone(id.Password[:])
	}
	switch l.Keys["pass"] {
	case "":
	case "bad":
		q.Password[3]++
	case "~":
		q.Password = nil
	default:
		q.Password = make([]byte, e.number("pass", 16))
	}
	body := q.Append(nil)
	if n := e.number("len", 45); int(n) < len(body) {
		body = body[:n]
	}
	e.hex(l.Keys["pad"])
	body = append(body, e.b...)
	if e.err != nil {
		return e.err
	}
	c.queue(body)
	_ = c.flush() // the reader sees the failure too
	switch body, ok := c.next(pl.responseTimeout()); {
	case !ok && c.finished:
		pl.record(step, l.Conn, Frame{Kind: "closed"})
	case !ok:
		pl.record(step, l.Conn, Frame{Kind: "silent"})
		c.unframed = true
	default:
		f, r := decodeConnect(body)
		if _, known := pl.sessions[r.SessionID]; !known {
			pl.sessions[r.SessionID] = l.Conn
		}
		if _, known := pl.secrets[string(r.Password[:])]; !known {
			pl.secrets[string(r.Password[:])] = l.Conn
		}
		if r.SessionID != 0 {
			pl.opened[l.Conn] = r
		}
		defer func() {
			// this member may lag behind the member of an earlier response
			if len(pl.Others) > 0 && r.SessionID != 0 {
				pl.listen(step, l.Conn, false)
			}
		}()
		pl.record(step, l.Conn, f)
	}
	return nil
}

// listen sends a probe request and records all frames up to its response. If unsolicited is set, it
// first waits for one frame.
func (pl *storyRun) listen(step int, name string, unsolicited bool) {
	c := pl.conns[name]
	if c.finished {
		return
	}
	if unsolicited {
		body, ok := c.next(pl.responseTimeout() * 3)
		if !ok {
			pl.recordEnd(step, name)
			return
		}
		pl.recordFrame(step, name, body)
	}
	if n := len(c.pending); n > 0 && mayDisconnect(c.pending[n-1].op) && !pl.drainPending(step, name) {
		return
	}
	if !c.unframed {
		pl.probe++
		h := jute.RequestHeader{Xid: pl.probe, Op: jute.OpExists}
		c.queue(jute.AppendBool(jute.AppendString(h.Append(nil), "/zookeeper"), false))
	}
	_ = c.flush() // the reader sees the failure too
	for {
		body, ok := c.next(pl.responseTimeout())
		if !ok {
			pl.recordEnd(step, name)
			return
		}
		if xid := jute.NewDecoder(body).Int(); xid == pl.probe {
			pl.recordUnanswered(step, name, len(c.pending))
			return
		}
		pl.recordFrame(step, name, body)
	}
}

// mayDisconnect reports whether a server may close the connection in response to op.
func mayDisconnect(op jute.Opcode) bool {
	switch op {
	case jute.OpCloseSession, jute.OpAuth, jute.OpSASL:
		return true
	}
	return !slices.Contains(slices.Collect(maps.Values(verbs)), op)
}

// disconnectTimeout is the time that a server may take to close a connection after its final
// response.
const disconnectTimeout = time.Second

// drainPending records the responses to all pending requests, and any disconnect that follows them.
// It sends no probe, which could race with the disconnect. It reports whether the connection is
// still open.
func (pl *storyRun) drainPending(step int, name string) bool {
	c := pl.conns[name]
	_ = c.flush() // the reader sees the failure too
	for len(c.pending) > 0 {
		body, ok := c.next(pl.responseTimeout())
		if !ok {
			pl.recordEnd(step, name)
			return false
		}
		pl.recordFrame(step, name, body)
	}
	if !c.closing {
		return true
	}
	for {
		body, ok := c.next(disconnectTimeout)
		switch {
		case ok:
			pl.recordFrame(step, name, body)
		case c.finished:
			pl.recordEnd(step, name)
			return false
		default:
			return true
		}
	}
}

// recordEnd records that a connection has closed or timed out.
func (pl *storyRun) recordEnd(step int, name string) {
	c := pl.conns[name]
	f := Frame{Kind: "closed"}
	if !c.finished {
		f.Kind = "silent"
		c.finished = true
	}
	var ops []string
	for _, q := range c.pending {
		ops = append(ops, q.op.String())
	}
	f.Fields = []Field{exact("unanswered", strings.Join(ops, " "))}
	pl.record(step, name, f)
}

// recordUnanswered records that the first n pending requests got no response.
func (pl *storyRun) recordUnanswered(step int, name string, n int) {
	c := pl.conns[name]
	for _, q := range c.pending[:n] {
		pl.record(step, name, Frame{Kind: "unanswered", Fields: []Field{exact("op", q.op)}})
	}
	c.pending = c.pending[n:]
}

// recordFrame decodes and records one frame.
func (pl *storyRun) recordFrame(step int, name string, body []byte) {
	c := pl.conns[name]
	xid := jute.NewDecoder(body).Int()
	n := slices.IndexFunc(c.pending, func(q request) bool {
		if q.op == jute.OpPing {
			return xid == jute.XidPing
		}
		return q.xid == xid
	})
	switch {
	case n < 0 && xid == jute.XidEvent:
		pl.record(step, name, decodeEvent(body))
		return
	case n < 0:
		pl.record(step, name, Frame{Kind: "stray",
			Fields: []Field{exact("xid", xid), exact("length", len(body))}})
		return
	}
	q := c.pending[n]
	if q.op == jute.OpPing { // a ping can overtake other requests
		c.pending = slices.Delete(c.pending, n, n+1)
	} else {
		pl.recordUnanswered(step, name, n)
		c.pending = c.pending[1:]
	}
	f, zxid := decodeReply(body, q.op)
	c.closing = q.op == jute.OpCloseSession || mayDisconnect(q.op) && f.Fields[1].Text != "0"
	c.last = max(c.last, zxid)
	pl.record(step, name, f)
}

// word sends a four-letter word and records the response.
func (pl *storyRun) word(step int, l *Line) error {
	nc, err := net.Dial("tcp", pl.Addr)
	if err != nil {
		return err
	}
	defer nc.Close()
	if err := nc.SetDeadline(time.Now().Add(pl.responseTimeout())); err != nil {
		return err
	}
	w := l.Args[0]
	if l.Keys["newline"] != "" {
		w += "\n"
	}
	chunks := []string{w}
	if l.Keys["split"] != "" {
		chunks = []string{w[:2], w[2:]}
	}
	for _, s := range chunks {
		if _, err := io.WriteString(nc, s); err != nil {
			return err
		}
	}
	if l.Keys["half"] != "" {
		if err := nc.(*net.TCPConn).CloseWrite(); err != nil {
			return err
		}
	}
	text, err := io.ReadAll(nc)
	f := Frame{Kind: "text"}
	if err != nil && len(text) == 0 {
		f.Fields = append(f.Fields, exact("end", failureKind(err)))
	}
	for i, s := range wordShape(l.Args[0][:4], string(text)) {
		f.Fields = append(f.Fields, exact(strconv.Itoa(i), s))
	}
	pl.record(step, l.Conn, f)
	return nil
}

// failureKind distinguishes a timeout from a disconnect.
func failureKind(err error) string {
	var ne net.Error
	if errors.As(err, &ne) && ne.Timeout() {
		return "silent"
	}
	return "closed"
}
