package filesync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"text/template"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/auth/aclcheck"
	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/stagedread"
	"github.com/strata-coord/strata/tiers"
)

// render returns the desired content of every file, from one consistent state of the cluster.
// During Follow it watches everything that it reads, even if rendering fails. If that state is
// unavailable, it returns the result of replayFiles, if any, together with the error.
func (s *Syncer) render(ctx context.Context) (desired []content, err error) {
	var replayed []content
	err = s.values.Read(ctx, func(view tiers.Tier) error {
		s.lastRead = view.(stagedread.View)
		for {
			// Discard the previous results, which may precede a change that no watch has seen.
			s.lastRead.ReadAhead(ctx, nil)
			r := &renderer{ctx: ctx, tree: s.cfg.Tree, view: view, library: s.library,
				previousACLs: s.acls,
				expected:     s.parts,
				used:         make(map[dependency]struct{}),
				parts:        make(map[tiers.Part]struct{}),
				acls:         make(map[string]aclState)}
			desired, err = s.renderFiles(r)
			if retry.Transient(err) {
				replayed, err = s.replayFiles(r, err)
			} else {
				s.parts = slices.Collect(maps.Keys(r.parts))
			}
			s.acls = r.acls
			if s.watches == nil || ctx.Err() != nil {
				return err
			}
			added, watchErr := s.watches.update(r.used)
			if op, ok := errors.AsType[*tiers.OpError](watchErr); ok && s.protected {
				// Omit the path, which a template can build from a value.
				watchErr = fmt.Errorf("watch a znode for file sync: %w", op.Err)
			}
			if watchErr != nil || !added {
				return errors.Join(err, watchErr)
			}
		}
	})
	if err != nil {
		return replayed, err // desired may mix several states
	}
	s.rendered = true
	return desired, nil
}

func (s *Syncer) renderFiles(r *renderer) (desired []content, err error) {
	for _, f := range s.files {
		r.reads = make(map[readKey]readResult)
		c, err := s.renderFile(r, f)
		if err != nil {
			return nil, updateError(f.File, err)
		}
		desired = append(desired, c)
	}
	return desired, nil
}

func (s *Syncer) renderFile(r *renderer, f *managedFile) (content, error) {
	r.protected = r.replay && f.protected // a replay's ACLs may be outdated
	c, err := r.renderTarget(f.Target, s.cfg.Render)
	// A failed read or template does not show that the file's values have become public.
	f.protected = r.protected || errors.Is(err, tiers.ErrNoAuth) || err != nil && f.protected
	c.protected, c.staged = r.protected, s.lastRead.TakeStaged()
	c.reads, c.acls = r.reads, r.acls
	s.protected = s.protected || f.protected
	if err == nil && c.size() == 0 && !s.cfg.AllowEmpty {
		err = errors.New("the synced file would be empty: use --allow-empty to accept that")
	}
	return c, err
}

// renderer computes the content of the files once, and records which znodes it has read so that
// they can be watched.
type renderer struct {
	ctx     context.Context
	tree    discovery.Reader
	view    tiers.Tier // includes the values that are staged for this host
	used    map[dependency]struct{}
	library template.FuncMap

	acls, previousACLs map[string]aclState
	protected          bool // the current target has read a protected value

	expected []tiers.Part            // the parts of the previous rendering; nil once they are read ahead
	parts    map[tiers.Part]struct{} // the reads of this rendering, except those of ACLs

	reads  map[readKey]readResult // see content.reads; of the current target
	replay bool                   // values come from reads, instead of being added to it
}

// aclState caches whether a znode's ACL restricts reading. It is valid while the znode's Stat is
// unchanged.
type aclState struct {
	stat      tiers.Stat
	protected bool
}

func (r *renderer) renderTarget(t Target, valueIsTemplate bool) (c content, err error) {
	if t.Template != "" {
		text, err := os.ReadFile(t.Template)
		if err != nil {
			return c, err
		}
		c.data, err = r.execute(t.Template, string(text), true)
		return c, err
	}
	v, err := r.readContent(t.Path, tiers.WantData)
	if err != nil {
		return c, err
	}
	if _, ok := large.Size(t.Path, v.Data); ok && !valueIsTemplate {
		return content{data: v.Data, largePath: t.Path}, nil
	}
	c.data, err = large.Read(r.ctx, r.tree.Tier(), t.Path, v.Data, nil)
	if err == nil && valueIsTemplate {
		c.data, err = r.execute(t.Path, string(c.data), false)
	}
	return c, err
}

// read performs a linearizable read, so that a lagging member cannot revert a file to an earlier
// value.
func (r *renderer) read(path string, want tiers.Want) (tiers.View, error) {
	if !tiers.ValidPath(path) {
		return tiers.View{}, fmt.Errorf("%q: want the path of a znode, like /config/limits", path)
	}
	r.used[dependency{path, tiers.ScopePersistent}] = struct{}{}
	key, inRollout := readKey{path, want}, r.view.(stagedread.View).InRollout(path)
	if r.replay {
		if result, ok := r.reads[key]; ok && !inRollout {
			return result.view, result.err
		}
		return tiers.View{}, tiers.ErrUnavailable
	}

	v, err := r.view.Read(r.ctx, tiers.Query{Path: path, Want: want, Fresh: true})
	if want != tiers.WantACL { // recordACL rarely needs one again
		r.parts[tiers.Part{Path: path, Want: want}] = struct{}{}
	}
	// Read ahead only after a response, so that an outage costs one timeout.
	if len(r.expected) > 1 && !batch.Failed(err) {
		r.view.(stagedread.View).ReadAhead(r.ctx, r.expected)
		r.expected = nil
	}
	if _, isLarge := large.Size(path, v.Data); !isLarge && !inRollout {
		r.reads[key] = readResult{v, err}
	}
	return v, err
}

// readContent is like read, but also records whether the znode's ACL restricts reading.
func (r *renderer) readContent(path string, want tiers.Want) (tiers.View, error) {
	v, err := r.read(path, want)
	if err != nil {
		return v, err
	}
	return v, r.recordACL(path, v.Stat, func() (tiers.View, error) { return r.read(path, tiers.WantACL) })
}

// recordACL records whether a znode's ACL restricts reading. It calls readACL unless the previous
// pass saw the same stat.
func (r *renderer) recordACL(path string, stat tiers.Stat, readACL func() (tiers.View, error)) error {
	// A zero Stat means that the value comes from a configuration rollout in progress, which has
	// not created the znode yet.
	stagedOnly := stat == tiers.Stat{}
	state, ok := r.previousACLs[path]
	if !ok || state.stat != stat || stagedOnly {
		state = aclState{stat: stat}
		switch acl, err := readACL(); {
		case err == nil:
			state.protected = len(acl.ACL) == 0 || !aclcheck.IsWorldReadable(acl.ACL)
		case !stagedOnly || !errors.Is(err, tiers.ErrNoNode):
			return err
		}
	}
	r.acls[path] = state
	r.protected = r.protected || state.protected
	return nil
}

// recordServiceACL is recordACL for a service. Like the list of instances, it needs no quorum.
func (r *renderer) recordServiceACL(ctx context.Context, path string) error {
	t := r.tree.Tier()
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
	if err == nil {
		// Agents do not cache ACLs, so ignore the parts of the Stat that change with the instances.
		stat := tiers.Stat{Czxid: v.Stat.Czxid, Aversion: v.Stat.Aversion}
		err = r.recordACL(path, stat, func() (tiers.View, error) {
			return t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
		})
	}
	if errors.Is(err, tiers.ErrNoNode) {
		return nil
	}
	return err
}

func (r *renderer) value(path string) (string, error) {
	v, err := r.readContent(path, tiers.WantData)
	if err != nil {
		return "", err
	}
	value, err := large.Read(r.ctx, r.tree.Tier(), path, v.Data, nil)
	return string(value), err
}

func (r *renderer) exists(path string) (bool, error) {
	_, err := r.read(path, tiers.WantStat)
	if errors.Is(err, tiers.ErrNoNode) {
		return false, nil
	}
	return err == nil, err
}

func (r *renderer) children(path string) ([]string, error) {
	v, err := r.readContent(path, tiers.WantChildren)
	return slices.Clone(v.Children), err
}

// services returns the instances that accept requests, sorted by ID.
func (r *renderer) services(path string) (ready []instance, err error) {
	r.used[dependency{path, tiers.ScopeRecursive}] = struct{}{}
	// Also watch the service's settings, which record the instances that an operator is draining.
	r.used[dependency{tiers.OwnPath + "/services", tiers.ScopeRecursive}] = struct{}{}
	ctx := r.ctx
	if r.replay {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, replayTimeout)
		defer cancel()
	}
	w, err := discovery.Watch(ctx, r.tree, path)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	for i := range w.Set().Ready() {
		if i := (instance{i}); i.fitsOnOneLine() {
			ready = append(ready, i)
		}
	}
	if err := w.Err(); err != nil {
		return nil, err
	}

	// An unavailable ACL must not keep a replay from removing or replacing instances.
	if r.replay && len(ready) == 0 {
		return nil, nil
	}
	err = r.recordServiceACL(ctx, path)
	if _, known := r.previousACLs[path]; r.replay && known && isUnavailable(err) {
		err = nil
	}
	return ready, err
}
