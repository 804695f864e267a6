package discoveryhttp

import (
	"os"
	"time"
)

// Routes returns the number of operations that the handler serves.
func Routes() int { return len(new(Handler).routes()) }

// WithClock returns s on a machine with the given boot ID, whose wall clock is off by skew. Both of
// its clocks follow fake time.
func (s Storage) WithClock(boot string, skew time.Duration) Storage {
	s.now = func() timestamp {
		now := time.Now()
		return timestamp{now.Add(skew).UnixNano(), boot, time.Duration(now.UnixNano())}
	}
	return s
}

// WithDisk returns s on a disk that calls access for each sync, and whenever a registration is read
// or written. An error fails the sync. It must follow WithClock.
func (s Storage) WithDisk(access func() error) Storage {
	now := s.now
	s.now = func() timestamp {
		_ = access()
		return now()
	}
	s.disk.Fsync = func(*os.File) error { return access() }
	return s
}
