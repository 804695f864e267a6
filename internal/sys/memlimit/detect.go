// Package memlimit detects the memory limit of the process.
package memlimit

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/text/confparse"
)

// Detect returns the memory limit of the process in bytes: the lowest of GOMEMLIMIT and the limits
// of its cgroups. It returns 0 if there is none.
func Detect() int64 { return detect(os.DirFS("/"), os.Getenv("GOMEMLIMIT")) }

func detect(root fs.FS, goMemLimit string) (limit int64) {
	if n, err := confparse.ParseBytes(goMemLimit); err == nil && n > 0 && n < unlimited {
		limit = n
	}
	for _, g := range Cgroups(root) {
		if limit == 0 || g.Limit < limit {
			limit = g.Limit
		}
	}
	return limit
}

// unlimited is less than the value with which cgroup v1 reports that there is no limit.
const unlimited = 1 << 60

// Cgroup is a control group with a memory limit.
type Cgroup struct {
	Limit int64 // in bytes
	Used  int64 // anonymous memory in bytes, or 0 if unknown
}

// Cgroups returns the cgroups of version 1 or 2 that limit the memory of the process, including the
// ancestors of its own. root is the root of the file system. A container often sees its own cgroup
// as the root of the hierarchy, so missing directories are skipped.
func Cgroups(root fs.FS) (groups []Cgroup) {
	own, _ := fs.ReadFile(root, "proc/self/cgroup") // the file exists only on Linux
	for line := range strings.Lines(string(own)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		mount, limitFile, usedKey := "sys/fs/cgroup", "memory.max", "anon "
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			mount, limitFile, usedKey = "sys/fs/cgroup/memory", "memory.limit_in_bytes", "total_rss "
		} else if controllers != "" {
			continue
		}
		for group = path.Clean("/" + group); ; group = path.Dir(group) {
			limit := readNumber(root, path.Join(mount, group, limitFile), "")
			// Above memory.high, the kernel throttles a process so severely that it stops serving.
			high := readNumber(root, path.Join(mount, group, "memory.high"), "")
			if high > 0 && (limit == 0 || high < limit) {
				limit = high
			}
			if limit > 0 && limit < unlimited {
				used := readNumber(root, path.Join(mount, group, "memory.stat"), usedKey)
				groups = append(groups, Cgroup{limit, used})
			}
			if group == "/" {
				break
			}
		}
	}
	return groups
}

// readNumber returns the number after prefix on the first line of a file that starts with it, or 0
// if there is no such number.
func readNumber(root fs.FS, file, prefix string) int64 {
	b, _ := fs.ReadFile(root, file)
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			n, _ := strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
			return n
		}
	}
	return 0
}
