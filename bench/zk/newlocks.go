package zk

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// createContainer is the create flag for a container znode.
const createContainer = 4

// NewLocks runs the "new-locks" workload. Each of spec.Sessions sessions has spec.Depth callers,
// which repeatedly acquire and release a lock with a new name. Latency covers only the acquisition.
//
// A job sends the requests of Curator's InterProcessMutex, one at a time. It omits the exists
// requests with which Curator finds the missing parent, which favors the server. The empty
// containers are deleted after the measurement, so that they do not burden later workloads.
func NewLocks(ctx context.Context, spec load.Spec, out *load.Out) error {
	conns, err := open(ctx, spec, spec.Sessions, 16<<10)
	if err != nil {
		return err
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	base := spec.Root + "/jobs-" + strconv.FormatInt(time.Now().UnixMilli(), 36)
	if err := mkdir(conns[0], base); err != nil {
		return err
	}
	w := windowOf(spec)
	marks := markWindow(w, out)
	sessions := make([]*jobSession, len(conns))
	err = load.Each(len(conns), func(i int) error {
		sessions[i] = &jobSession{c: conns[i], prefix: fmt.Sprintf("%s/%d-", base, i), window: w,
			seen: newStats()}
		return sessions[i].run(spec.Depth)
	})
	if err := errors.Join(<-marks, err); err != nil {
		return err
	}
	err = load.Each(len(sessions), func(i int) error { return sessions[i].deleteContainers() })
	if err != nil {
		return err
	}
	closeAll(conns)
	all := newStats()
	for _, s := range sessions {
		all.merge(s.seen)
	}
	return out.Result(load.Result{Count: all.count, Seconds: spec.Duration.Seconds()}, all.latency)
}

// jobStage identifies the request of a job that is in flight.
type jobStage int

const (
	stageFirstCreate jobStage = iota // fails, because the lock's parent znode does not exist
	stageCreateParent
	stageCreate
	stageList
	stageRelease
)

// job is one acquisition and release of a new lock.
type job struct {
	stage jobStage
	dir   string // the lock's parent znode
	node  string // the lock znode, once it exists
	began time.Time
}

func (j *job) request() *jute.NodeOp {
	switch j.stage {
	case stageFirstCreate, stageCreate:
		return &jute.NodeOp{Op: jute.OpCreate, Path: j.dir + "/lock-", ACL: openACL,
			Flags: createSequential}
	case stageCreateParent:
		return &jute.NodeOp{Op: jute.OpCreateContainer, Path: j.dir, ACL: openACL,
			Flags: createContainer}
	case stageList:
		return &jute.NodeOp{Op: jute.OpGetChildren, Path: j.dir}
	}
	return &jute.NodeOp{Op: jute.OpDelete, Path: j.node, Version: -1}
}

// jobSession runs the jobs of the callers that share a session.
type jobSession struct {
	c       *Conn
	prefix  string // of the names of its locks
	window  window
	seen    *stats
	started int    // the number of jobs so far
	pending []*job // in the order of their requests, which is also the order of the replies
}

func (s *jobSession) lockPath(i int) string { return s.prefix + strconv.Itoa(i) }

func (s *jobSession) startJob() {
	s.send(&job{dir: s.lockPath(s.started), began: time.Now()})
	s.started++
}

func (s *jobSession) send(j *job) {
	s.c.Queue(j.request())
	s.pending = append(s.pending, j)
}

// run keeps one job per caller in flight until the window ends, and then completes those jobs.
func (s *jobSession) run(callers int) error {
	for range callers {
		s.startJob()
	}
	for len(s.pending) > 0 {
		if !s.c.Buffered() {
			if err := s.c.Flush(); err != nil {
				return err
			}
		}
		r, err := s.c.Receive()
		if err != nil {
			return fmt.Errorf("receive with %d jobs in flight: %w", len(s.pending), err)
		}
		j := s.pending[0]
		s.pending = s.pending[1:]
		if err := s.advance(j, r); err != nil {
			return err
		}
	}
	return nil
}

// advance checks the reply to a job's request, and queues its caller's next request.
func (s *jobSession) advance(j *job, r Reply) error {
	want := jute.CodeOK
	if j.stage == stageFirstCreate {
		want = jute.CodeNoNode
	}
	if r.Code != want {
		op := j.request()
		return fmt.Errorf("%s %s: code %d, want %d", op.Op, op.Path, r.Code, want)
	}
	now := time.Now()
	switch j.stage {
	case stageCreate:
		j.node = jute.NewDecoder(r.Body).String()
	case stageList:
		names := jute.NewDecoder(r.Body).Strings()
		if len(names) != 1 || j.dir+"/"+names[0] != j.node {
			return fmt.Errorf("the new lock %s has the contenders %q, want only %s", j.dir, names, j.node)
		}
		if s.window.has(now) {
			s.seen.latency.Add(now.Sub(j.began))
		}
	case stageRelease:
		if s.window.has(now) {
			s.seen.count++
		}
		if now.Before(s.window.until) {
			s.startJob()
		}
		return nil
	}
	j.stage++
	s.send(j)
	return nil
}

// deleteContainers deletes the parents of the session's locks, unless the server already has.
func (s *jobSession) deleteContainers() error {
	for from := 0; from < s.started; from += batch {
		until := min(from+batch, s.started)
		for i := from; i < until; i++ {
			s.c.Queue(&jute.NodeOp{Op: jute.OpDelete, Path: s.lockPath(i), Version: -1})
		}
		if err := s.c.Flush(); err != nil {
			return err
		}
		for i := from; i < until; i++ {
			r, err := s.c.Receive()
			if err != nil {
				return fmt.Errorf("delete %s: %w", s.lockPath(i), err)
			}
			if r.Code != jute.CodeOK && r.Code != jute.CodeNoNode {
				return fmt.Errorf("delete %s: code %d", s.lockPath(i), r.Code)
			}
		}
	}
	return nil
}
