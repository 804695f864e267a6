//go:build foreign

package e2e

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// A cluster of the previous release with a shared key gets this build and certificates in one
// rolling restart, and requires TLS after a second. Clients keep their sessions and locks.
func TestRollingRestartsEnableTLSWithoutLosingSessions(t *testing.T) {
	old := buildPrevious(t)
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
		m := newMember(t, name, "--bind", binds[i], "--join", strings.Join(binds, ","),
			"--bootstrap-expect", "3",
			"--zk-listen", freePort(t), "--admin-listen", freePort(t), "--key-file", keyFile)
		m.Program = old
		m.StartForTest(t)
		c = append(c, m)
	}
	for _, m := range c {
		m.waitReady(t)
	}
	w := startWorkload(t, c)
	w.check(t, "before", c)
	status := func(t *testing.T, m *member, want string) {
		t.Helper()
		until(t, "the TLS status is "+want, func() error {
			out, err := run(binary, "status", "--admin", m.Admin)
			if err != nil || !strings.Contains(out, "\ntls       "+want) {
				return errors.New(out)
			}
			return nil
		})
	}
	left := []string{"not enabled on three, two: no certificate yet",
		"not enabled on three: no certificate yet",
		"between all members; now restart one, three, two without --member-tls-optional"}
	for i, m := range c {
		m.Args = append(m.Args, "--member-tls-cert", filepath.Join(dir, m.Name, "cert.pem"),
			"--member-tls-optional")
		restartWith(t, m, binary)
		w.check(t, m.Name+" has a certificate", c)
		status(t, m, left[i])
	}
	for _, m := range c {
		m.Args = slices.DeleteFunc(m.Args, func(a string) bool { return a == "--member-tls-optional" })
		restartWith(t, m, binary)
		w.check(t, m.Name+" requires TLS", c)
	}
	status(t, c[0], "between all members\n")
	late := newMember(t, "late", "--bind", freePort(t), "--join", c.binds(), "--key-file", keyFile)
	late.Program = old
	late.StartForTest(t)
	until(t, "a member without a certificate logs that it is rejected", func() error {
		if log := late.Log(); !strings.Contains(log, "the peer requires TLS") {
			return errors.New(process.Tail(log, 5))
		}
		return nil
	})
	late.Kill()
	w.stop()
	w.done.Wait()
}
