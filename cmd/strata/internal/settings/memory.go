package settings

import (
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/sys/memlimit"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// memoryLimit is the value of --memory-limit, with the meaning of coord.Config.MemoryLimit.
type memoryLimit int64

func (l *memoryLimit) String() string {
	switch *l {
	case coord.AutoMemoryLimit:
		return "auto"
	case 0:
		return "off"
	}
	return strconv.FormatInt(int64(*l), 10)
}

func (l *memoryLimit) Type() string { return "limit" }

func (l *memoryLimit) Set(text string) error {
	switch n, err := confparse.ParseBytes(text); {
	case text == "auto":
		*l = coord.AutoMemoryLimit
	case text == "off", err == nil && n == 0:
		*l = 0
	case err == nil && n >= membudget.MinLimit:
		*l = memoryLimit(n)
	default:
		return errors.New("want auto, off, or a size of at least 64MiB, such as 512MiB or 1.5GiB")
	}
	return nil
}

func (s *Common) registerMemory(f *pflag.FlagSet) {
	s.memoryLimit = coord.AutoMemoryLimit
	f.Var(&s.memoryLimit, "memory-limit", "memory `LIMIT` of the process: a size, off, or auto for the lower of the cgroup's limit and GOMEMLIMIT; members reject writes that would take their data above about 40% of it")
}

// MemoryLimit returns the memory limit of the process in bytes, or 0 if there is none.
func (s *Common) MemoryLimit() int64 {
	if s.memoryLimit == coord.AutoMemoryLimit {
		return memlimit.Detect()
	}
	return int64(s.memoryLimit)
}

// fitMemory returns size, the value of the named flag, reduced to 1/share of the memory limit
// unless the flag or the configuration file has set it.
func (s *Common) fitMemory(flags *pflag.FlagSet, name string, size, share int64) int64 {
	if limit := s.MemoryLimit(); limit > 0 && !cli.FlagGiven(flags.Lookup(name)) {
		return min(size, limit/share)
	}
	return size
}

// fitClientMemory reduces the default of --client-memory to an eighth of the memory limit.
func (s *Common) fitClientMemory(flags *pflag.FlagSet) {
	zk := &s.listeners.ZK
	minSize := min(zk.ClientMemory, 16*zk.MaxFrame)
	zk.ClientMemory = max(minSize, s.fitMemory(flags, "client-memory", zk.ClientMemory, 8))
}
