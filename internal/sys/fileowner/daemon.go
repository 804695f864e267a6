package fileowner

import (
	"log/slog"
	"os"
	"os/user"
	"strconv"
)

// OtherUser returns the name, or else the ID, of the owner of dir if the process runs as root and
// dir belongs to another user. Otherwise it returns "".
func OtherUser(dir string) string {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || os.Geteuid() != 0 {
		return ""
	}
	by, _, _ := inspect(info)
	if by.uid == 0 {
		return ""
	}
	id := strconv.Itoa(by.uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

// AdoptAtExit is like [Adopt] for a daemon, which calls finish after closing its data directory.
// If the daemon runs as root in another user's directory, AdoptAtExit logs a warning, and finish
// gives the new files to that user. It does not if the directory already contains files of root,
// because the installation may always have run as root. Failures are only logged.
func AdoptAtExit(dir string, log *slog.Logger) (finish func()) {
	name := OtherUser(dir)
	if name == "" {
		return func() {}
	}
	log = log.With("dir", dir, "owner", name)
	const remedy = `to run as the owner, stop this process and run "chown -R" on the directory`
	a, err := begin(dir, ".")
	switch {
	case a == nil:
		log.Warn("running as root in another user's data directory, which could not be inspected: "+remedy,
			"err", err)
		return func() {}
	case a.hadFiles:
		log.Warn("running as root in another user's data directory, whose owner cannot use root's files: " + remedy)
		return func() { _ = a.root.Close() } // nothing was written through it
	}
	log.Warn(`running as root in another user's data directory: run as its owner instead; new files are given to the owner at exit, but need "chown -R" after a crash`)
	return func() {
		if err := a.finish(); err != nil {
			log.Warn(`failed to give new files to the data directory's owner: run "chown -R" on the directory`,
				"err", err)
		}
	}
}
