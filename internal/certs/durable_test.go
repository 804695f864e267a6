package certs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func newTestFolder(t *testing.T, lifetime time.Duration) *Folder {
	t.Helper()
	f, err := NewFolder(filepath.Join(t.TempDir(), "a", "b"), lifetime, []byte("secret\n"))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// A sync under a temporary name precedes the rename, and a sync of the directory follows it.
func TestFolderSyncsAroundRename(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("directories cannot be synced")
	}
	f := newTestFolder(t, Year)
	var synced []string
	scratch, suffix := regexp.MustCompile(`\.new-\d+`), regexp.MustCompile(`\.\d+$`)
	f.disk.Fsync = func(file *os.File) error {
		name, err := filepath.Rel(f.Dir, file.Name())
		for _, pattern := range []string{".new-*", "*.pem.*"} {
			if pending, _ := filepath.Glob(filepath.Join(file.Name(), pattern)); len(pending) > 0 {
				t.Errorf("%s was synced before the rename of %v", name, pending)
			}
		}
		name = suffix.ReplaceAllString(name, ".new")
		synced = append(synced, scratch.ReplaceAllString(name, "tmp"))
		return err
	}
	expect := func(err error, want ...string) {
		t.Helper()
		if err != nil || !slices.Equal(synced, want) {
			t.Errorf("synced %q, error %v, want %q", synced, err, want)
		}
		synced = nil
	}
	_, _, err := f.Add(Holder{Name: "one", Member: true}, Year)
	expect(err, "tmp/ca.pem", "tmp/cert.pem", "tmp/key.pem", "tmp/strata.key", "tmp", ".")
	_, err = f.Renew(30 * Year)
	expect(err, "ca/cert.pem.new", "ca", "one/ca.pem.new", "one", "one/cert.pem.new", "one")
	_, err = f.Revoke("one")
	expect(err, "ca/revoked.pem.new", "ca", "one/ca.pem.new", "one")
}

func TestFailedSyncKeepsCertificate(t *testing.T) {
	f := newTestFolder(t, Year)
	old, _, err := f.Add(Holder{Name: "web"}, Year)
	if err != nil {
		t.Fatal(err)
	}
	f.disk.Fsync = func(*os.File) error { return syscall.EIO }
	if _, err := f.Renew(2 * Year); !errors.Is(err, syscall.EIO) {
		t.Errorf("Renew: %v, want EIO", err)
	}
	if c, err := f.read("web"); err != nil || !bytes.Equal(c.Raw, old.Raw) {
		t.Errorf("read after the failed Renew returned another certificate or an error (%v), want the old one", err)
	}
}

func TestAddExtendsCALifetimeAndPreservesTrust(t *testing.T) {
	for _, years := range []time.Duration{1, 19, 20, 21, 100} {
		f := newTestFolder(t, years*Year)
		for _, name := range []string{"one", "two"} {
			if _, _, err := f.Add(Holder{Name: name}, years*Year); err != nil {
				t.Errorf("Add with a lifetime of %d years = %v, want nil", years, err)
			}
		}
	}
	faketime.TestWithin(t, 30*Year, func(t *testing.T) {
		f := newTestFolder(t, Year)
		if _, _, err := f.Add(Holder{Name: "old"}, 5*Year); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * Year)
		c, _, err := f.Add(Holder{Name: "new"}, 20*Year)
		if err != nil {
			t.Fatal(err)
		}
		if f, err = OpenFolder(f.Dir); err != nil || f.CA.Cert.NotAfter.Before(c.NotAfter) {
			t.Fatalf("the stored CA expires before the certificate: %v", err)
		}
		for name, peer := range map[string]string{"old": "new", "new": "old"} {
			mixed := files(f, name)
			mixed.CA = files(f, peer).CA
			if _, err := mixed.Read(Agent); err != nil {
				t.Errorf("%s does not trust %s: %v", peer, name, err)
			}
		}
	})
}

func TestAddRejectsCertificateOfAnotherCA(t *testing.T) {
	f := newTestFolder(t, Year)
	web := Holder{Name: "web"}
	if _, _, err := f.Add(web, Year); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(f.Dir, caFolder)); err != nil {
		t.Fatal(err)
	}
	f, err := NewFolder(f.Dir, Year, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Add(web, Year); !errors.Is(err, ErrExists) {
		t.Errorf("Add: %v, want ErrExists", err)
	}
}
