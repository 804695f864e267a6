package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// unknownOperator is shown as the author (Instance.By) of a state that an unnamed operator set.
const unknownOperator = "an operator"

// marking is one call to [Mark] in progress: an operator's change of an instance's state.
type marking struct {
	node          Reader
	tier          tiers.Tier
	dir, id, path string

	state   State
	by, why string
	after   time.Time // the mark must be later than this

	sawDrainMark bool // the most recently read data contained a drain

	attempts retry.Attempts // includes a failure to update the service's settings

	writes int
	since  time.Time // timestamp of the last write, in formats that store one
	shown  State     // the state as written; not every format can express every state
}

// markVerifyDelay is how long Mark waits before it reads back the state that it wrote. On tiers
// without conditional writes, the instance's process may have overwritten that state concurrently.
const markVerifyDelay = 500 * time.Millisecond

// store writes the operator's state to the instance's znode, and retries until ctx ends. It writes
// nothing if the optional skip function returns true for the instance.
func (m *marking) store(ctx context.Context, skip func(*Instance) bool) error {
	for {
		i, v, err := fetchInstance(ctx, m.tier, m.path, m.id)
		if err == nil {
			if m.isApplied(i) || skip != nil && skip(i) {
				return nil
			}
			m.sawDrainMark = i.hasDrainMark()
			err = m.write(ctx, m.tier, m.path, i, &v)
		}
		switch {
		case err == nil && m.tier.Contract(m.path).Conditional:
			return nil
		case err == nil:
			if retry.Sleep(ctx, markVerifyDelay) != nil {
				return nil
			}
		case errors.Is(err, tiers.ErrBadVersion):
			err = m.attempts.Wait(ctx, retry.ErrConflict)
		default:
			err = m.attempts.Retry(ctx, retry.Transient, err)
		}
		if err != nil {
			return err
		}
	}
}

// isApplied reports whether the state that an operator requested has been written to the instance's
// znode. It compares the state's timestamp, because a health check may have changed the state
// since. For data formats without a timestamp it compares the state itself, and assumes success
// once the state has been written twice.
func (m *marking) isApplied(i *Instance) bool {
	switch {
	case m.writes == 0:
		return false
	case i.Form == FormStrata:
		return i.Since.Equal(m.since)
	}
	return i.State == m.shown || m.writes > 1
}

// write updates the state in the instance's data and leaves all other fields unchanged.
func (m *marking) write(
	ctx context.Context, t tiers.Tier, path string, i *Instance, v *tiers.View,
) error {
	if i.Form == FormOther {
		return fmt.Errorf("drain or undrain instance %s: its data is in an unknown format that cannot hold a state, so it supports only drains that are stored in the service's settings: %w", path,
			tiers.ErrBadArguments)
	}
	data, err := m.encodeMark(i, v.Data)
	if err != nil {
		return fmt.Errorf("mark instance %s: %w", path, err)
	}
	version := tiers.AnyVersion
	if t.Contract(path).Conditional {
		version = v.Stat.Version
	}
	if _, err = steps.Swap(ctx, t, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path,
		Data: data, Version: version}}}, steps.Unchanged(path, &v.Stat)); err != nil {
		return fmt.Errorf("mark instance %s: %w", path, err)
	}
	m.writes++
	return nil
}

// encodeMark returns the instance's znode data with the state that the operator requested.
func (m *marking) encodeMark(i *Instance, data []byte) ([]byte, error) {
	all := make(fields)
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, err
	}
	switch i.Form {
	case FormServerSet:
		all.set("status", memberStatus(m.state))
	case FormCurator:
		// Write "enabled" only if it is false, because readers before Curator 3 do not know it.
		delete(all, "enabled")
		if !m.state.TakesCalls() {
			all.set("enabled", false)
		}
	case FormSpring:
		delete(all, "enabled") // Spring clients use the status instead
		payload, err := all.object("payload")
		if err != nil {
			return nil, err
		}
		meta, err := payload.object("metadata")
		if err != nil {
			return nil, err
		}
		meta.set(metaStatus, springStatus(m.state))
		payload.set("metadata", meta)
		all.set("payload", payload)
	default:
		if m.since = stampAfter(i.Since); !m.since.After(m.after) {
			m.since = stampAfter(m.after)
		}
		all.set("state", m.state.String())
		all.set("since", m.since.Format(time.RFC3339Nano))
		all.set("by", m.by)
		delete(all, "why")
		if m.why != "" {
			all.set("why", m.why)
		}
	}
	data, err := json.Marshal(all)
	if err == nil {
		shown, _ := decode(i.ID, data)
		m.shown = shown.State
	}
	return data, err
}

// fields is a JSON object whose values stay undecoded, so that unknown fields are preserved.
type fields map[string]json.RawMessage

// set replaces a field. value must be a string, a bool or fields, all of which always marshal.
func (f fields) set(name string, value any) { f[name], _ = json.Marshal(value) }

// object decodes a field that holds a JSON object. It returns an empty object if the field is
// missing or null.
func (f fields) object(name string) (fields, error) {
	o := make(fields)
	if f[name] == nil || string(f[name]) == "null" { // decoding null would set o to nil
		return o, nil
	}
	return o, json.Unmarshal(f[name], &o)
}

// isMark reports whether an operator changed the instance's state. It compares the instance that
// was read from the znode with the one that the registration wrote, which must have the same Form.
// If that format does not store when and by whom a state was set, isMark fills in those fields of
// read.
func isMark(was, read *Instance) bool {
	switch was.Form {
	case FormStrata:
		return read.By != "" && read.By != byCheck && read.Since.After(was.Since)
	case FormOther:
		return false
	}
	wrote, _ := decode(was.ID, was.Data)
	read.Since, read.By, read.Why = time.Now(), unknownOperator, ""
	return read.State != wrote.State
}
