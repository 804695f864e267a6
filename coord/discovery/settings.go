package discovery

import (
	"encoding/json"
	"net/url"
	"time"

	"github.com/strata-coord/strata/internal/recipe/servicedir"
)

// settingsRoot is the parent of the znodes that hold the settings of services.
const settingsRoot = servicedir.SettingsRoot

// settingsPath returns the znode that holds the settings of the service at dir.
func settingsPath(dir string) string { return settingsRoot + "/" + url.PathEscape(dir) }

// settings holds an operator's decisions about a service: its fail-closed policy and its drained
// instances. They outlive the instances. The zero value is the default, and a value is never
// modified once it is shared.
type settings struct {
	failClosed bool
	drains     map[string]drainRecord // by drainKey
}

// settingsDocument is the data of a settings znode.
type settingsDocument struct {
	FailClosed bool                   `json:"fail_closed,omitempty"`
	Drains     map[string]drainRecord `json:"drains,omitempty"`
}

// drainRecord stores, in a service's settings, that an operator has taken an instance out of
// service.
type drainRecord struct {
	// ID is the drained instance's ID. It is omitted unless the service is world-readable, because
	// every client can read the settings.
	ID string `json:"id,omitempty"`
	// Since is the time of the drain in whole milliseconds, plus its servicedir.DrainKind.
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"`
	Why   string    `json:"why,omitempty"`
}

// since returns the time of the drain.
func (d *drainRecord) since() time.Time { return d.Since.Truncate(time.Millisecond) }

// isForced reports whether the drain was made with [MarkOptions.Force].
func (d *drainRecord) isForced() bool { return servicedir.KindOf(d.Since) == servicedir.Forced }

// drainKey identifies an instance in the settings without disclosing its ID.
func drainKey(id string) string { return servicedir.DrainKey(id) }

// parseSettings decodes the data of a service's settings znode. Empty data yields the defaults.
// Malformed data yields the fail-closed policy and the drains that could be decoded, so that
// callers get no stale instances but registered instances stay available.
func parseSettings(data []byte) *settings {
	var doc settingsDocument
	if len(data) > 0 && json.Unmarshal(data, &doc) != nil {
		doc.FailClosed = true
	}
	for key, d := range doc.Drains {
		d.Since = sanitizeTime(d.Since)
		doc.Drains[key] = d
	}
	return &settings{failClosed: doc.FailClosed, drains: doc.Drains}
}

func (s *settings) isDefault() bool { return !s.failClosed && len(s.drains) == 0 }

// apply returns i as callers see it: i itself, or a draining copy if an operator has drained it.
func (s *settings) apply(i *Instance) *Instance {
	if i == nil || len(s.drains) == 0 {
		return i
	}
	d, ok := s.drains[drainKey(i.ID)]
	if !ok || d.overriddenBy(i) {
		return i
	}
	drained := *i
	drained.State, drained.Since = Draining, d.since()
	drained.By, drained.Why = short(d.By, maxBy), short(d.Why, maxWhy)
	return &drained
}

// overriddenBy reports whether an operator has ended this drain by writing a later state to the
// instance's znode. Operators do that when there is no quorum to update the settings.
func (d *drainRecord) overriddenBy(i *Instance) bool {
	// Decode the znode's data again to get the state as it was stored. In i, the watcher may have
	// filled in missing fields, such as Since.
	stored, _ := decode(i.ID, i.Data)
	return stored.markedByOperator() && stored.State.TakesCalls() && stored.Since.After(d.Since)
}

// markedByOperator reports whether an operator set the instance's state with [Mark], rather than
// its process or its health check. Only Strata's own registration format stores this.
func (i *Instance) markedByOperator() bool { return i.By != "" && i.By != byCheck }
