package discovery

import (
	"strings"
	"time"
	"unicode/utf8"
)

// State is the health of an instance. It determines whether the instance receives requests.
type State uint8

const (
	// Passing means that the instance is healthy, or has no health check.
	Passing State = iota
	// Warning means that the instance receives requests but needs attention.
	Warning
	// Starting means that the instance is not yet ready for requests.
	Starting
	// Draining means that the instance is finishing its in-flight requests and receives no new
	// ones.
	Draining
	// Critical means that the instance is failing its health check.
	Critical
	// Unreachable means that the instance may be healthy, but this caller cannot reach it, or its
	// registration was lost; see [KeptLost].
	Unreachable
)

var stateNames = [...]string{"passing", "warning", "starting", "draining", "critical",
	"unreachable"}

// String returns the name of the state as it appears in an instance's data.
func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return "unknown"
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. An unknown name, for example from a newer
// release, becomes Warning, so the instance keeps receiving requests.
func (s *State) UnmarshalText(name []byte) error {
	*s = stateNamed(string(name))
	return nil
}

func stateNamed(name string) State {
	if name == "" {
		return Passing
	}
	for s, n := range stateNames {
		if strings.EqualFold(n, name) {
			return State(s)
		}
	}
	return Warning
}

// TakesCalls reports whether an instance in this state should receive new requests.
func (s State) TakesCalls() bool { return s == Passing || s == Warning }

const (
	// maxWhy and maxBy limit the lengths of Instance.Why and Instance.By, in bytes.
	maxWhy = 256
	maxBy  = 64
)

// short converts text to a single line of valid UTF-8 and truncates it to n bytes.
func short(text string, n int) string {
	text = strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " ")
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}

// stamp converts t to the precision stored in znodes: UTC, in milliseconds.
func stamp(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// sanitizeTime converts a time that another client has stored to UTC. It returns the zero time,
// which means unknown, if t is impossible, as when the client wrote microseconds for milliseconds.
//
// JSON cannot encode a year outside 0 to 9999 or a zone offset of 24 hours, so one such time would
// break the listing of a whole service. The year 9999 is excluded too, because draining an instance
// requires a time after the stored one.
func sanitizeTime(t time.Time) time.Time {
	t = t.UTC()
	if t.Year() < 1 || t.Year() >= 9999 {
		return time.Time{}
	}
	return t
}
