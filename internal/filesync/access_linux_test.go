package filesync_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/filesync"
)

const (
	// The IDs of users, and of their groups.
	service, colleague, stranger = 61001, 61002, 61003

	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

// newSharedFixture returns a fixture with the directories "etc" and "tmp", which other users can
// reach.
func newSharedFixture(t *testing.T) *fixture {
	if os.Geteuid() != 0 {
		t.Skip("acting as other users requires root")
	}
	l := newFixture(t)
	dir, err := os.MkdirTemp("/tmp", "filesync") // TMPDIR may be private
	l.must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	l.dir = dir
	l.must(os.Mkdir(l.file("etc"), 0o755))
	l.must(errors.Join(os.Chmod(dir, 0o755), os.Chmod(l.file("etc"), 0o755)))
	l.must(errors.Join(os.Mkdir(l.file("tmp"), 0o700), os.Chmod(l.file("tmp"), 0o777|fs.ModeSticky)))
	l.put("/config/a", "new")
	return l
}

// asUser calls f on a thread of the user. The thread keeps root as its saved user ID, so that it
// can regain single capabilities.
func asUser(id int, f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := unix.Setgroups(nil)
		// Use raw system calls, because their wrappers change all threads.
		for _, call := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} {
			if _, _, errno := unix.RawSyscall(call, uintptr(id), uintptr(id), 0); errno != 0 {
				err = errno
			}
		}
		if err == nil {
			err = f()
		}
		result <- err
	}()
	return <-result
}

func (l *fixture) setAccess(name string, uid, gid int, mode fs.FileMode) {
	l.t.Helper()
	l.must(os.Chown(l.file(name), uid, gid))
	l.must(os.Chmod(l.file(name), mode))
}

func (l *fixture) setACL(name, kind string, acl []byte) {
	l.t.Helper()
	err := unix.Setxattr(l.file(name), kind, acl, 0)
	if errors.Is(err, errors.ErrUnsupported) {
		l.t.Skip("the temporary directory does not support POSIX ACLs")
	}
	l.must(err)
}

func (l *fixture) expectOwner(name, want string) {
	l.t.Helper()
	var s syscall.Stat_t
	l.must(syscall.Stat(l.file(name), &s))
	if got := fmt.Sprintf("%d:%d %o", s.Uid, s.Gid, s.Mode&0o7777); got != want {
		l.t.Errorf("%s has the owner and mode %s, want %s", name, got, want)
	}
}

var versionName = regexp.MustCompile(`^(a|a\.db|\.a\d+|\.a\.strata-old)$`)

// expectReaders checks which users can read each version of the file "a": the file itself, its
// candidate, its backup, its compiled form and their copies for the check. It returns the number of
// versions.
func (l *fixture) expectReaders(want ...int) (versions int) {
	l.t.Helper()
	err := filepath.WalkDir(l.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || !versionName.MatchString(e.Name()) {
			return err
		}
		versions++
		var got []int
		for _, id := range []int{service, colleague, stranger} {
			if asUser(id, func() error { _, err := os.ReadFile(path); return err }) == nil {
				got = append(got, id)
			}
		}
		if !slices.Equal(got, want) {
			l.t.Errorf("readers of %s = %v, want %v", path, got, want)
		}
		return nil
	})
	if err != nil {
		l.t.Error(err)
	}
	return versions
}

func TestEveryVersionOfFileHasSameReaders(t *testing.T) {
	for _, c := range []struct {
		name    string
		prepare func(*fixture)
		readers []int
	}{
		{"ACL", func(l *fixture) {
			l.setAccess("etc/a", 0, colleague, 0o600)
			l.setACL("etc/a", accessACL, filesync.NewACL(0o640, 0, service, 4, 0))
		}, []int{service}},
		{"default ACL but none on the file", func(l *fixture) {
			l.setAccess("etc/a", 0, service, 0o640)
			l.setACL("etc", defaultACL, filesync.NewACL(0o755, 5, stranger, 5, 5))
		}, []int{service}},
		{"mode 0", func(l *fixture) { l.setAccess("etc/a", 0, 0, 0) }, nil},
		{"directory of the service", func(l *fixture) {
			l.setAccess("etc", service, service, 0o700)
		}, []int{service}},
		{"directory of a group", func(l *fixture) {
			l.setAccess("etc", 0, colleague, 0o750)
		}, []int{colleague}},
		{"directory that denies a user", func(l *fixture) {
			l.setACL("etc", accessACL, filesync.NewACL(0o755, 5, stranger, 0, 0))
		}, []int{service, colleague}},
	} {
		for _, tree := range []string{"in tmp", "in etc", "outside etc"} {
			t.Run(c.name+"/tree "+tree, func(t *testing.T) {
				l := newSharedFixture(t)
				l.write("etc/a", "old")
				l.setAccess("etc/a", 0, 0, 0o644)
				c.prepare(l)
				versions := 0
				config := filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
					Check: "echo check", Exec: l.inDir("echo reload; test -e ok || grep -q old etc/a"),
					Output: onOutput(func(string) { versions = max(versions, l.expectReaders(c.readers...)) })}
				if tree != "in tmp" {
					l.must(os.Chmod(l.file("tmp"), 0o777))
				}
				if tree == "outside etc" {
					config.Targets = append(oneTarget("/config/a", l.file("main")), config.Targets...)
				}
				pass := l.newSyncer(config)
				l.expectError(pass(), "previous files restored")
				l.expectReaders(c.readers...)
				l.write("ok", "")
				l.must(pass())
				l.expectFile("etc/a", "new")
				l.remove("etc")
				l.must(pass())
				l.expectReaders(c.readers...)
				if versions != 3 {
					t.Errorf("found %d versions during the check, want the file, its candidate and its copy", versions)
				}
			})
		}
	}
}

func TestModeLimitsACLAndNewFileInheritsDefaultACL(t *testing.T) {
	l := newSharedFixture(t)
	l.setACL("etc", defaultACL, filesync.NewACL(0o755, 0, service, 4, 0))
	c := filesync.Config{Targets: oneTarget("/config/a", "etc/a"), Exec: l.inDir("echo >> reloads")}
	for _, c.Mode = range []fs.FileMode{0o640, 0o600, 0o640} {
		l.must(l.sync(c))
		l.must(l.sync(c)) // changes nothing
		if c.Mode == 0o600 {
			l.expectReaders()
		} else {
			l.expectReaders(service)
		}
	}
	l.expectFile("reloads", "\n\n\n")
}

func TestDeletedAncestorsAreRecreatedWithTheirAttributes(t *testing.T) {
	l := newSharedFixture(t)
	l.must(os.Mkdir(l.file("etc/d"), 0o755))
	l.setAccess("etc", service, colleague, 0o750|fs.ModeSetgid)
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/d/a"))})
	l.must(pass())
	l.remove("etc")
	l.must(pass())
	l.expectFile("etc/d/a", "new")
	l.expectOwner("etc", "61001:61002 2750")
}

func TestUserReplacesFileOfRoot(t *testing.T) {
	const refusal = "cannot keep the file's group 61002"
	for _, c := range []struct {
		name    string
		gid     int
		mode    fs.FileMode
		config  filesync.Config
		want    string // the owner and mode afterward
		wantErr string
		warns   bool
	}{
		{name: "own group", gid: service, mode: 0o660, want: "61001:61001 660", warns: true},
		{name: "group like others", gid: colleague, mode: 0o644, want: "61001:61001 644", warns: true},
		{name: "group has more", gid: colleague, mode: 0o664, wantErr: refusal},
		{name: "group has less", gid: colleague, mode: 0o604, wantErr: refusal},
		{name: "requested group", gid: colleague, mode: 0o664, want: "61001:61001 664",
			config: filesync.Config{Owner: "61001:61001"}},
		{name: "requested mode", gid: colleague, mode: 0o664, want: "61001:61001 644", warns: true,
			config: filesync.Config{Mode: 0o644}},
		{name: "requested user only", gid: colleague, mode: 0o664, wantErr: refusal,
			config: filesync.Config{Owner: "61001"}},
		{name: "impossible user", gid: service, mode: 0o644, wantErr: "from --owner",
			config: filesync.Config{Owner: "61002"}},
		{name: "impossible group", gid: service, mode: 0o644, wantErr: "from --owner",
			config: filesync.Config{Owner: ":61002"}},
		{name: "unreadable", gid: 0, mode: 0o600, wantErr: "let this user read it"},
	} {
		for _, content := range []string{"new", "old"} { // "old" after a rollback
			t.Run(c.name+"/"+content, func(t *testing.T) {
				l := newSharedFixture(t)
				l.setAccess("etc", 0, service, 0o770)
				l.write("etc/a", "old")
				l.setAccess("etc/a", 0, c.gid, c.mode)
				var log bytes.Buffer
				config := c.config
				config.Targets = oneTarget("/config/a", l.file("etc/a"))
				config.Logger = slog.New(slog.NewTextHandler(&log, nil))
				config.Check, config.Exec = `test "${STRATA_FILE##*/}" = a`, l.inDir("grep -q "+content+" etc/a")
				err := asUser(service, l.newSyncer(config))
				want, wantContent := c.want, content
				switch {
				case c.wantErr != "":
					l.expectError(err, c.wantErr)
					want, wantContent = fmt.Sprintf("0:%d %o", c.gid, c.mode), "old"
				case content == "old":
					l.expectError(err, "previous files restored")
				default:
					l.must(err)
				}
				l.expectOwner("etc/a", want)
				if got := strings.Contains(log.String(), "cannot keep the file's owner"); got != c.warns {
					t.Errorf("warned = %v, want %v; log: %s", got, c.warns, &log)
				}
				l.dir = l.file("etc")
				l.expectFiles("a=" + wantContent)
			})
		}
	}
}

// The service owns the directory and the file, but cannot copy the directory's group.
func TestCheckAsOtherUserEntersDirectoryWhoseGroupIsNotCopied(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", service, colleague, 0o750)
	l.setACL("etc", accessACL, filesync.NewACL(0o750, 5, stranger, 0, 0))
	l.must(os.Chmod(l.file("tmp"), 0o755)) // the tree is then in etc
	versions := 0
	l.must(asUser(service, l.newSyncer(filesync.Config{Check: "echo check",
		Targets: oneTarget("/config/a", l.file("etc/a")),
		Output:  onOutput(func(string) { versions = l.expectReadersFromRootThread(service, colleague) })})))
	if versions != 2 {
		t.Errorf("found %d versions during the check, want the candidate and its copy", versions)
	}
}

// expectReadersFromRootThread is like expectReaders, for a caller inside asUser.
func (l *fixture) expectReadersFromRootThread(want ...int) int {
	versions := make(chan int)
	go func() { versions <- l.expectReaders(want...) }()
	return <-versions
}

func TestOtherUsersCanWriteOnlyBesideCopyForCheck(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", 0, colleague, 0o770)
	l.must(os.Chmod(l.dir, 0o777))
	l.must(l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
		Check: `echo "${STRATA_FILE%/*}"`,
		Output: onOutput(func(dir string) {
			for name, want := range map[string]bool{"cache": true, "../cache": false} {
				err := asUser(colleague, func() error { return os.Mkdir(filepath.Join(dir, name), 0o700) })
				if got := err == nil; got != want {
					t.Errorf("creating %s beside the copy = %v, want success: %v", name, err, want)
				}
			}
		})})())
}

func TestRequestedOwnerIsEnforcedOnUnchangedContent(t *testing.T) {
	l := newSharedFixture(t)
	l.write("etc/a", "new")
	l.setAccess("etc/a", 0, 0, 0o600)
	for _, c := range []struct{ owner, want string }{
		{"61001", "61001:0 600"},
		{":61002", "61001:61002 600"},
	} {
		l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "etc/a"), Owner: c.owner}))
		l.expectOwner("etc/a", c.want)
	}
}

func TestCheckFindsIncludeInDirectoryThatCannotBeListed(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", service, service, 0o755)
	l.write("shared", "x")
	l.setAccess("shared", 0, 0, 0o644)
	l.must(os.Chmod(l.dir, 0o711))
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
		Check: `grep -q new "$STRATA_FILE" && cat "${STRATA_FILE%/*}/../shared"`})
	l.must(asUser(service, pass))
	l.put("/config/a", "typo")
	l.expectError(asUser(service, pass), "check failed")
	l.expectFile("etc/a", "new")
}

func TestOnlySingleFileIsCheckedIfTreeCannotBeBuilt(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", service, service, 0o755)
	l.must(os.MkdirAll(l.file("etc/.a.strata-check/leftover"), 0o700)) // only root can remove it
	l.must(os.Chmod(l.file("tmp"), 0o755))
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
		Check: `grep -q new "$STRATA_FILE"`})
	l.must(asUser(service, pass))
	l.put("/config/a", "typo")
	l.expectError(asUser(service, pass), "check failed")
	l.expectFile("etc/a", "new")

	pass = l.newSyncer(filesync.Config{Check: "true",
		Targets: append(oneTarget("/config/a", l.file("etc/a")), oneTarget("/config/a", l.file("etc/b"))...)})
	l.expectError(asUser(service, pass), "prepare files for the check")
}

func TestTreeForCheckIsRemovedByProcessThatCanOnlyChangeOwners(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", service, service, 0o755)
	l.write("etc/a", "old")
	l.setAccess("etc/a", colleague, colleague, 0o644)
	pass := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
		Check: `test "${STRATA_FILE##*/}" = a`})
	l.must(asUser(service, func() error {
		header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		sets := [2]unix.CapUserData{{Effective: 1 << unix.CAP_CHOWN, Permitted: 1 << unix.CAP_CHOWN}}
		return errors.Join(unix.Capset(&header, &sets[0]), pass())
	}))
	l.expectOwner("etc/a", "61002:61002 644")
	l.expectNoTrees()
	l.dir = l.file("etc")
	l.expectFiles("a=new")
}

func TestNewPublicFileCausesNoWarning(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new")
	var log bytes.Buffer
	l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"),
		Logger: slog.New(slog.NewTextHandler(&log, nil))}))
	if log.Len() > 0 {
		t.Errorf("log = %s, want no warning", &log)
	}
}

func TestCopyOfDerivedFileHasSameReaders(t *testing.T) {
	l := newSharedFixture(t)
	l.setAccess("etc", service, service, 0o755)
	for name, owner := range map[string]int{"a": service, "a.db": service, "a.key": 0} {
		l.write("etc/"+name, "old")
		l.setAccess("etc/"+name, owner, owner, 0o600)
	}
	versions := 0
	l.must(asUser(service, l.newSyncer(filesync.Config{
		Targets: oneTarget("/config/a", l.file("etc/a")),
		Check:   `test -L "$STRATA_FILE.key" && echo check`, // an unreadable file is linked
		Output:  onOutput(func(string) { versions = l.expectReadersFromRootThread(service) })})))
	if versions != 5 {
		t.Errorf("found %d versions during the check, want two files, their copies and a candidate", versions)
	}
}
