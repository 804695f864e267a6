package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/atomicfile"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// RememberIn keeps the instances in a file, which belongs to this watcher alone. If the cluster
// can't be reached when the program starts again, Follow begins with what the file has after two
// seconds, by the rule [KeptCut]. Without it, Follow waits for the cluster.
//
// The file is written when the service has changed, at most every half minute, and at Close.
func RememberIn(file string) Option { return func(o *options) { o.file = file } }

const (
	// rememberEvery is the shortest time between two writes.
	rememberEvery = 30 * time.Second
	// firstPatience is how long the cluster has to answer before the file does.
	firstPatience = 2 * time.Second
)

// memory is the file of a watcher. It belongs to the watcher's goroutine.
type memory struct {
	file string
	set  *Set      // what the file has
	at   time.Time // when it was written
}

// remembered is the content of the file. Other releases may have more fields, or fewer.
type remembered struct {
	Service   string            `json:"service"`
	Instances map[string][]byte `json:"instances"` // the data, by znode name
}

// load returns what the file has of the service; nothing if there is no file yet. A file that can't
// be read, or is damaged, must not keep a program from starting: damage says what is wrong with it.
func (m *memory) load(dir string) (known map[string][]byte, damage, err error) {
	text, damage := os.ReadFile(m.file)
	if errors.Is(damage, os.ErrNotExist) {
		return nil, nil, nil
	}
	var r remembered
	if damage == nil {
		damage = json.Unmarshal(text, &r)
	}
	switch {
	case damage != nil:
		damage = fmt.Errorf("read the instances remembered in %s: %w", m.file, damage)
		return nil, damage, nil
	case r.Service != dir:
		return nil, nil, fmt.Errorf("%s has the instances of %q: give each service a file of its "+
			"own: %w", m.file, r.Service, tiers.ErrBadArguments)
	}
	return r.Instances, nil, nil
}

// save writes the ready instances if they have changed. A fail-closed service is saved without any.
func (m *memory) save(dir string, s *Set, now time.Time, last bool) error {
	if m == nil || s == m.set || s.rule != Live && !s.failClosed {
		return nil
	}
	if !last && m.set != nil && s.failClosed == m.set.failClosed && now.Sub(m.at) < rememberEvery {
		return nil
	}
	r := remembered{Service: dir, Instances: make(map[string][]byte)}
	for i := range s.All() {
		if !s.failClosed && (i.Ready() || i.marked) {
			r.Instances[i.ID] = i.Data
		}
	}
	text, err := json.Marshal(&r)
	if err == nil {
		err = atomicfile.IgnoreDirSync(atomicfile.WriteFile(m.file, text, 0o600))
	}
	if err != nil {
		return fmt.Errorf("remember the instances of %s: %w", dir, err)
	}
	m.set, m.at = s, now
	return nil
}

// begin reads the service for the first time, or remembers it. ctx bounds that.
func (w *Watcher) begin(ctx context.Context) error {
	var known map[string][]byte
	var damage error
	if w.memory != nil {
		var err error
		if known, damage, err = w.memory.load(w.dir); err != nil {
			return err
		}
	}
	patient := ctx
	if len(known) > 0 {
		var cancel context.CancelFunc
		patient, cancel = context.WithTimeout(ctx, firstPatience)
		defer cancel()
	}
	var backoff retry.Backoff
	for {
		began := time.Now()
		_, err := w.refresh(patient)
		switch {
		case err == nil:
			w.noteAsOf(began)
			return nil
		case len(known) > 0 && ctx.Err() == nil && patient.Err() != nil:
			w.recall(known, err)
			return nil
		case !steps.Retryable(err):
			return errors.Join(err, damage)
		}
		if backoff.Wait(patient) != nil && (len(known) == 0 || ctx.Err() != nil) {
			return errors.Join(err, damage)
		}
	}
}

// recall begins with what the file had, as the cluster can't be reached.
func (w *Watcher) recall(known map[string][]byte, why error) {
	now := time.Now()
	w.partitioned = why
	w.book.begin()
	for name, data := range known {
		w.book.learn(name, instanceOf(name, data, now), nil, now)
	}
	w.commit(true)
}
