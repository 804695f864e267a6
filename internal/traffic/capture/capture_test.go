package capture

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"github.com/strata-coord/strata/traffic"
)

// sampleCapture holds the traffic of kazoo 2.8, zkCli.sh and a four-letter word to ZooKeeper 3.8.0.
const sampleCapture = "testdata/zookeeper-3.8-kazoo-zkcli.pcap"

type packet struct {
	data []byte
	ci   gopacket.CaptureInfo
}

// packets is a packet source that replays a slice.
type packets []packet

func (p *packets) ReadPacketData() ([]byte, gopacket.CaptureInfo, error) {
	if len(*p) == 0 {
		return nil, gopacket.CaptureInfo{}, io.EOF
	}
	x := (*p)[0]
	*p = (*p)[1:]
	return x.data, x.ci, nil
}

func load(t *testing.T) (all packets) {
	t.Helper()
	src, err := os.ReadFile(sampleCapture)
	if err != nil {
		t.Fatal(err)
	}
	r, err := pcapgo.NewReader(bytes.NewReader(src))
	if err != nil {
		t.Fatal(err)
	}
	for {
		data, ci, err := r.ReadPacketData()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, packet{data, ci})
	}
}

// parsed collects the results of parsing a capture.
type parsed struct {
	left     int // sessions that were left open
	requests []traffic.Request
	events   []string
	stats    Stats
}

func (f *parsed) config() Config {
	return Config{
		Request: func(r *traffic.Request) { f.requests = append(f.requests, *r) },
		Event:   func(e *traffic.Event) { f.events = append(f.events, e.Path) },
		Left:    func(*traffic.Left) { f.left++ },
	}
}

func follow(t *testing.T, p packets) *parsed {
	t.Helper()
	f := &parsed{}
	var err error
	if f.stats, err = Follow(t.Context(), &p, layers.LinkTypeEthernet, f.config()); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *parsed) count(ok func(*traffic.Request) bool) (n int) {
	for i := range f.requests {
		if ok(&f.requests[i]) {
			n++
		}
	}
	return n
}

func TestReadParsesRealClientTraffic(t *testing.T) {
	file, err := os.Open(sampleCapture)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	f := &parsed{}
	if f.stats, err = Read(t.Context(), file, f.config()); err != nil {
		t.Fatal(err)
	}
	if f.stats.Connections != 2 || f.stats.Gaps != 0 || f.stats.Encrypted != 0 ||
		len(f.requests) != 75 || f.left != 0 {
		t.Errorf("parsed %d requests with stats %+v, want 75 on two plaintext connections without gaps", len(f.requests), f.stats)
	}
	if !slices.Equal(f.events, []string{"/config/app"}) {
		t.Errorf("events = %q, want [/config/app]", f.events)
	}
	sessions := make(map[int64]int)
	for i := range f.requests {
		r := &f.requests[i]
		sessions[r.Session]++
		if !r.Answered() || r.Took > time.Minute || r.In == 0 || r.Out == 0 {
			t.Errorf("request = %+v, want a timely response and nonzero sizes", r)
		}
	}
	if len(sessions) != 2 || sessions[0] != 0 {
		t.Errorf("requests by session = %v, want two nonzero session IDs", sessions)
	}
	for request, want := range map[string]int{
		"getData /config/app ": 51, "getData /nowhere NoNode": 1, "exists /nowhere ": 1,
		"multi /config/a ": 1, "connect  ": 2, "closeSession  ": 2, "getChildren2 / ": 1,
	} {
		if n := f.count(func(r *traffic.Request) bool {
			return fmt.Sprintf("%s %s %s", r.Op, r.Path, r.Error) == request
		}); n != want {
			t.Errorf("%q: %d times, want %d", request, n, want)
		}
	}
	if n := f.count(func(r *traffic.Request) bool { return r.Identity == "digest:alice" }); n < 60 {
		t.Errorf("requests with identity digest:alice = %d, want at least 60", n)
	}
}

// If a capture starts late, or loses or reorders packets, the parser finds most requests and
// invents none.
func TestIncompleteCaptureYieldsOnlyRealRequests(t *testing.T) {
	all := load(t)
	whole := follow(t, slices.Clone(all))
	known := make(map[string]bool)
	for _, r := range whole.requests {
		known[fmt.Sprintf("%s %s %v", r.Op, r.Path, r.At)] = true
	}
	check := func(name string, f *parsed, minRequests int) {
		t.Helper()
		if len(f.requests) < minRequests {
			t.Errorf("%s: parsed %d requests, want at least %d", name, len(f.requests), minRequests)
		}
		for _, r := range f.requests {
			if !known[fmt.Sprintf("%s %s %v", r.Op, r.Path, r.At)] {
				t.Errorf("%s: parsed %s %q, which is not in the complete capture", name, r.Op, r.Path)
			}
		}
	}
	for first := 5; first < 60; first++ {
		check(fmt.Sprintf("from packet %d on", first), follow(t, slices.Clone(all[first:])), 40)
	}
	for lost := range 60 {
		p := slices.Delete(slices.Clone(all), lost, lost+1)
		check(fmt.Sprintf("without packet %d", lost), follow(t, p), 60)
	}
	for n := range 60 {
		p := slices.Clone(all)
		p[n], p[n+1] = p[n+1], p[n]
		check(fmt.Sprintf("packet %d late", n), follow(t, p), 70)
	}
}

func TestReadAcceptsPcapngAndRejectsOtherFormats(t *testing.T) {
	all := load(t)
	var ng bytes.Buffer
	w, err := pcapgo.NewNgWriter(&ng, layers.LinkTypeEthernet)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		p.ci.InterfaceIndex = 0
		if err := w.WritePacket(p.ci, p.data); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]int{"whole": ng.Len(), "truncated": ng.Len() / 2} {
		f := &parsed{}
		if _, err := Read(t.Context(), bytes.NewReader(ng.Bytes()[:size]), f.config()); err != nil ||
			len(f.requests) < 20 {
			t.Errorf("%s pcapng: Read() = %d requests, %v; want at least 20", name, len(f.requests), err)
		}
	}
	for _, text := range []string{"", "a", "name: one\nbind: 10.0.0.1:7400\n", "\x1f\x8b\x08\x00"} {
		if _, err := Read(t.Context(), bytes.NewReader([]byte(text)), (&parsed{}).config()); !errors.Is(err,
			ErrFormat) {
			t.Errorf("Read(%q) = %v, want ErrFormat", text, err)
		}
	}
}

// FuzzDialog feeds arbitrary bytes to both directions of a connection.
func FuzzDialog(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x08\x00\x00\x00\x01\x00\x00\x00\x0b"), []byte("\x16\x03\x01"), true)
	f.Fuzz(func(_ *testing.T, up, down []byte, begins bool) {
		x := &parsed{}
		cfg := x.config()
		c := &connection{stats: &x.stats, wanted: true}
		c.callbacks = &cfg
		if begins {
			c.up.begin()
			c.down.begin()
		}
		at := func(int) time.Time { return time.Time{} }
		for len(up)+len(down) > 0 {
			n, m := min(len(up), 50), min(len(down), 50)
			c.feed(&c.up, up[:n], at)
			c.feed(&c.down, down[:m], at)
			up, down = up[n:], down[m:]
		}
		c.end()
	})
}
