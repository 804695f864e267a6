package clusterconf

import (
	"encoding/json"
	"time"

	"github.com/strata-coord/strata/internal/migration"
)

// Stored is the JSON form of the settings in the log, in the data directory and between members.
// Fields may be added, because readers ignore unknown ones. routing.Settings documents them.
type Stored struct {
	Revision uint64    `json:"revision,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Closed   []string  `json:"closed,omitempty"`
	Move     *Move     `json:"move,omitempty"`
	Routes   Routes    `json:"routes,omitempty"`
	Tick     Duration  `json:"tick,omitempty"`
	Min      Duration  `json:"min_session_timeout,omitempty"`
	Max      Duration  `json:"max_session_timeout,omitempty"`

	Migration  migration.State `json:"migration,omitzero"`
	EvenVoters *bool           `json:"even_voters,omitempty"`
	// SafeDefaults has no effect, but must be set. The snapshot of an import contains these
	// settings, and must be identical at all servers, including those that run release 0.12.0.
	SafeDefaults bool `json:"safe_defaults,omitempty"`
}

// Move is a route change that carries znodes to another tier; see routing.Move.
type Move struct {
	From []Route `json:"from"` // the complete routes before the change
	To   []Route `json:"to"`
	// Back is set if the znodes move from the eventual tier to the replicated tree.
	Back bool `json:"back,omitempty"`
}

// Routes is a list of routes whose JSON form has snake_case names and durations such as "2s". The
// stored settings and the admin API use that form.
type Routes []Route

type routeJSON struct {
	Prefix       string   `json:"prefix"`
	Tier         string   `json:"tier"`
	MaxStaleness Duration `json:"max_staleness,omitempty"`
	History      int      `json:"history,omitempty"`
	HistoryAge   Duration `json:"history_age,omitempty"`
	AllowLocks   bool     `json:"allow_locks,omitempty"`
	Changes      int64    `json:"changes,omitempty"`
}

// MarshalJSON implements json.Marshaler. The result is an array even if routes is nil.
func (routes Routes) MarshalJSON() ([]byte, error) {
	list := []routeJSON{}
	for _, r := range routes {
		list = append(list, routeJSON{
			Prefix: r.Prefix, Tier: r.Tier, MaxStaleness: Duration(r.MaxStaleness),
			History: r.History, HistoryAge: Duration(r.HistoryAge), AllowLocks: r.AllowLocks,
			Changes: r.Changes,
		})
	}
	return json.Marshal(list)
}

// UnmarshalJSON implements json.Unmarshaler.
func (routes *Routes) UnmarshalJSON(b []byte) error {
	var list []routeJSON
	err := json.Unmarshal(b, &list)
	*routes = nil
	for _, r := range list {
		*routes = append(*routes, Route{
			Prefix: r.Prefix, Tier: r.Tier, MaxStaleness: time.Duration(r.MaxStaleness),
			History: r.History, HistoryAge: time.Duration(r.HistoryAge), AllowLocks: r.AllowLocks,
			Changes: r.Changes,
		})
	}
	return err
}

// Duration is encoded as text, such as "2s".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	parsed, err := time.ParseDuration(string(b))
	*d = Duration(parsed)
	return err
}
