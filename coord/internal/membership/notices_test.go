package membership

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestJoinFailuresAreLoggedOncePerAddressAndCause(t *testing.T) {
	read := func(port int, err error) error {
		return fmt.Errorf(
			"greet: %w",
			&net.OpError{Op: "read", Net: "tcp", Source: &net.TCPAddr{Port: port}, Err: err},
		)
	}
	var log strings.Builder
	count := func(words ...string) (n int) {
		for line := range strings.Lines(log.String()) {
			missing := func(w string) bool { return !strings.Contains(line, w) }
			if !slices.ContainsFunc(words, missing) {
				n++
			}
		}
		return n
	}
	n := newNotices(slog.New(slog.NewTextHandler(&log, nil)), false)
	for i := range 5 {
		n.recordJoin("a:1", read(1000+i, syscall.ECONNREFUSED))
		n.recordJoin("b:1", &net.DNSError{Err: "no such host", Name: "b", IsNotFound: true})
		n.recordJoin(
			"c:1",
			&net.DNSError{Err: fmt.Sprintf("read udp :%d: i/o timeout", 2000+i), Name: "c"},
		)
		n.recordJoin("d:1", read(3000+i, syscall.EHOSTUNREACH))
		n.recordJoin("e:1", io.EOF)
	}
	for addr, why := range map[string]string{
		"a": "connection refused", "b": "no such host", "c": "DNS lookup failed", "d": "no route",
		"e": "key file",
	} {
		if count("address="+addr+":1", why) != 1 || count("address="+addr+":1") != 1 {
			t.Errorf("want exactly one log line for %s with %q, got:\n%s", addr, why, log.String())
		}
	}
	if all, serious := n.List(false), n.List(true); len(all) != 5 || len(serious) != 2 {
		t.Errorf("notices = %q, serious notices = %q, want 5 and 2", all, serious)
	}
	n.recordJoin("a:1", ErrOtherCluster)
	n.recordJoin("a:1", nil)
	n.recordJoin("a:1", nil)
	n.recordJoin("a:1", read(1, syscall.ECONNREFUSED))
	if count("address=a:1") != 4 || count("address=a:1", "is now reachable") != 1 {
		t.Errorf("want one log line per change of cause for a:1, got:\n%s", log.String())
	}
}

func TestOnlyRepeatedClosesSuggestMissingKey(t *testing.T) {
	for _, keyed := range []bool{false, true} {
		var log strings.Builder
		n := newNotices(slog.New(slog.NewTextHandler(&log, nil)), keyed)
		for range 2 { // a peer that restarts twice
			for range minCloses - 1 {
				n.recordJoin("a:1", io.EOF)
			}
			n.recordJoin("a:1", nil)
		}
		if log.Len() > 0 {
			t.Errorf("with key %v: log = %q, want it empty", keyed, log.String())
		}
		for range minCloses {
			n.recordJoin("a:1", io.EOF)
		}
		if !strings.Contains(log.String(), "key file") {
			t.Errorf("with key %v: log = %q, want a warning about the key file", keyed, log.String())
		}
	}
}
