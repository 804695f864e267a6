//go:build foreign

package e2e

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// A cluster of release 0.1.0 with a key gets this program and certificates by one round of
// restarts, and takes nothing but TLS after the next. Clients keep their sessions and locks.
func TestMoveToTLS(t *testing.T) {
	old := buildRelease(t, release010)
	dir := filepath.Join(t.TempDir(), "tls")
	key, err := run(binary, "key")
	if err != nil {
		t.Fatal(key)
	}
	keyFile := filepath.Join(t.TempDir(), "strata.key")
	writeFile(t, keyFile, key)
	if out, err := run(binary, "ca", "--dir", dir, "--key-file", keyFile, "--member", "one=127.0.0.1",
		"--member", "two", "--member", "three"); err != nil {
		t.Fatal(out)
	}
	binds := []string{freePort(t), freePort(t), freePort(t)}
	var c cluster
	for i, name := range []string{"one", "two", "three"} {
		m := newMember(t, name, "--bind", binds[i], "--join", strings.Join(binds, ","), "--bootstrap-expect", "3",
			"--zk-listen", freePort(t), "--admin-listen", freePort(t), "--key-file", keyFile)
		m.program = old
		m.start(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	w := startWork(t, c, false)
	w.check(t, "before", c)
	status := func(t *testing.T, m *member, want string) {
		t.Helper()
		until(t, "status says "+want, func() error {
			out, err := run(binary, "status", "--admin", m.admin)
			if err != nil || !strings.Contains(out, "\ntls       "+want) {
				return errors.New(out)
			}
			return nil
		})
	}
	left := []string{"not enabled on three, two: no certificate yet", "not enabled on three: no certificate yet",
		"between all members; now restart one, three, two without --member-tls-optional"}
	for i, m := range c {
		m.args = append(m.args, "--member-tls-cert", filepath.Join(dir, m.name, "cert.pem"),
			"--member-tls-optional")
		exchange(t, m, binary)
		w.check(t, m.name+" has a certificate", c)
		status(t, m, left[i])
	}
	for _, m := range c {
		m.args = slices.DeleteFunc(m.args, func(a string) bool { return a == "--member-tls-optional" })
		exchange(t, m, binary)
		w.check(t, m.name+" wants TLS", c)
	}
	status(t, c[0], "between all members\n")
	late := newMember(t, "late", "--bind", freePort(t), "--join", binds[0], "--key-file", keyFile)
	late.program = old
	late.start(t)
	until(t, "a member says why it does not take 0.1.0 in", func() error {
		if log := c[0].stderr.String(); !strings.Contains(log, "the member presented no certificate") {
			return errors.New(tail(log, 5))
		}
		return nil
	})
	late.signal(t, syscall.SIGTERM)
	w.stop()
	w.done.Wait()
}
