package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// somebody is who marks an instance, if that is not known.
const somebody = "an operator"

// marking is a mark on its way into an instance's data. It belongs to one call of Mark.
type marking struct {
	node          Reader
	tier          tiers.Tier
	dir, id, path string

	state   State
	by, why string
	after   time.Time // the mark must be later than this

	sawDrainMark bool // the data that was read last held a drain

	writes int
	since  time.Time // as it was written last, where the form has that
	shown  State     // what the data says then: not every form has all states
}

// markStays is how long a mark is verified on tiers without conditional writes, where the
// instance's process may have overwritten it concurrently.
const markStays = 500 * time.Millisecond

// store writes the mark to the instance's data, and retries until ctx ends. It leaves the data
// unchanged if skip is not nil and returns true.
func (m *marking) store(ctx context.Context, skip func(*Instance) bool) error {
	var backoff retry.Backoff
	for {
		i, v, err := look(ctx, m.tier, m.path, m.id)
		if err == nil {
			if m.heard(i) || skip != nil && skip(i) {
				return nil
			}
			m.sawDrainMark = i.hasDrainMark()
			err = m.write(ctx, m.tier, m.path, i, &v)
		}
		switch {
		case err == nil && m.tier.Contract(m.path).Conditional:
			return nil
		case err == nil:
			if retry.Sleep(ctx, markStays) != nil {
				return nil
			}
		case !steps.Retryable(err) && !errors.Is(err, tiers.ErrBadVersion):
			return err
		case backoff.Wait(ctx) != nil:
			return err
		}
	}
}

// heard tells whether the mark is in what was read, though a check may know better since. Where the
// form does not say since when, two writes have to do.
func (m *marking) heard(i *Instance) bool {
	switch {
	case m.writes == 0:
		return false
	case i.Form == FormStrata:
		return i.Since.Equal(m.since)
	}
	return i.State == m.shown || m.writes > 1
}

// write changes what the data of a znode says of the instance's state, and nothing else of it.
func (m *marking) write(
	ctx context.Context, t tiers.Tier, path string, i *Instance, v *tiers.View,
) error {
	if i.Form == FormOther {
		return fmt.Errorf("mark instance %s: its data is in an unknown form that cannot hold a "+
			"state, so it supports only drains recorded at feature level 2: %w", path,
			tiers.ErrBadArguments)
	}
	data, err := m.in(i, v.Data)
	if err != nil {
		return fmt.Errorf("mark instance %s: %w", path, err)
	}
	version := tiers.AnyVersion
	if t.Contract(path).Conditional {
		version = v.Stat.Version
	}
	if _, err = tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path,
		Data: data, Version: version}}}); err != nil {
		return fmt.Errorf("mark instance %s: %w", path, err)
	}
	m.writes++
	return nil
}

// in returns the instance's data with the mark.
func (m *marking) in(i *Instance, data []byte) ([]byte, error) {
	all := make(fields)
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, err
	}
	switch i.Form {
	case FormServerSet:
		all.set("status", memberStatus(m.state))
	case FormCurator:
		// Readers before Curator 3 don't know this one: it is only there if it is false.
		if delete(all, "enabled"); !m.state.TakesCalls() {
			all.set("enabled", false)
		}
	case FormSpring:
		delete(all, "enabled") // its callers look at the status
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
		if delete(all, "why"); m.why != "" {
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

// fields are those of a JSON object, of which most are left as they are.
type fields map[string]json.RawMessage

// set replaces a field. value is a text, a truth value, or fields: nothing can fail.
func (f fields) set(name string, value any) { f[name], _ = json.Marshal(value) }

// object returns a field that is an object; an empty one if it is missing.
func (f fields) object(name string) (fields, error) {
	o := make(fields)
	if f[name] == nil {
		return o, nil
	}
	return o, json.Unmarshal(f[name], &o)
}

// isMark tells whether somebody else has written the state that was read, which is in the same form
// as was. It completes what that form does not say.
func isMark(was, read *Instance) bool {
	switch was.Form {
	case FormStrata:
		return read.By != "" && read.By != byCheck && read.Since.After(was.Since)
	case FormOther:
		return false
	}
	wrote, _ := decode(was.ID, was.Data)
	read.Since, read.By, read.Why = time.Now(), somebody, ""
	return read.State != wrote.State
}
