package applications

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"sync"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
)

// maxBacklog is the number of incomplete jobs at which the producers rest.
const maxBacklog = 2

// queue completes each job exactly once. A producer stores a job's input, and then announces the job
// in a directory that all processes watch. A worker takes the job's lock, and checks with a plain
// read that the job has no result yet. It then stores the result, appends to a log, and removes the
// announcement. The log must have one entry for each job.
//
// The four directories have separate feeds, so a worker depends on the order between them.
type queue struct {
	env                           *Env
	inputs, pending, results, log string
	locks                         string

	mu        sync.Mutex
	lastID    int
	backlog   map[string]bool // the jobs that were announced and are not known to be complete
	completed map[string]bool
	finishing bool
}

func newQueue(env *Env) *queue {
	return &queue{
		env: env, inputs: env.dataPath("inputs"), pending: env.dataPath("pending"),
		results: env.dataPath("results"), log: env.dataPath("log"), locks: env.lockPath("jobs"),
		backlog: make(map[string]bool), completed: make(map[string]bool),
	}
}

func (q *queue) String() string { return "the queue " + q.pending }

func (q *queue) Setup(ctx context.Context, c Client) error {
	_, err := new(data.Txn).Create(q.inputs, nil).Create(q.pending, nil).Create(q.results, nil).
		Create(q.log, nil).Commit(ctx, c)
	return err
}

func (q *queue) Run(ctx context.Context, p Process) {
	p.preload(ctx, q.inputs, q.results)
	var producer sync.WaitGroup
	defer producer.Wait()
	producer.Go(func() {
		for ; ctx.Err() == nil; q.env.pause(ctx) {
			if job, ok := q.nextJob(); ok {
				q.env.failed(ctx, p, "produce "+job, q.produce(ctx, p, job))
			}
		}
	})
	for ; ctx.Err() == nil; q.env.pause(ctx) {
		for event, err := range data.Watch(ctx, p, q.pending) {
			if q.env.failed(ctx, p, "watch "+q.pending, err) ||
				event.Kind != data.Present || event.Path == q.pending {
				continue
			}
			job := path.Base(event.Path)
			for q.env.failed(ctx, p, "work on "+job, q.work(ctx, p, job)) && ctx.Err() == nil {
				q.env.pause(ctx)
			}
		}
	}
}

// nextJob returns the name of a new job. ok is false if the queue has enough work.
func (q *queue) nextJob() (job string, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.finishing || len(q.backlog) >= maxBacklog {
		return "", false
	}
	q.lastID++
	return fmt.Sprint("job", q.lastID), true
}

// produce submits a job. After an error, the job may or may not run.
func (q *queue) produce(ctx context.Context, p Process, job string) error {
	if _, err := data.Put(ctx, p, q.inputs+"/"+job, []byte(job)); err != nil {
		return err
	}
	if _, _, err := data.Create(ctx, p, q.pending+"/"+job, nil); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.completed[job] {
		q.backlog[job] = true
	}
	return nil
}

// work returns nil once an announced job is complete, whichever process has run it.
func (q *queue) work(ctx context.Context, p Process, job string) error {
	input, err := p.get(ctx, q.inputs+"/"+job)
	if errors.Is(err, strata.ErrNoNode) {
		q.env.Violation("%s: %v has announced %s, but %s lacks its input", p.Name, q, job, q.inputs)
	}
	if err != nil {
		return err
	}
	held, err := lock.New(p, q.locks+"/"+job).Acquire(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(q.runOnce(held, p, job, input), held.Release(ctx)); err != nil {
		return err
	}
	q.recordCompletion(job)
	if err := data.Delete(ctx, p, q.pending+"/"+job); !errors.Is(err, strata.ErrNoNode) {
		return err
	}
	return nil
}

// runOnce runs a job unless it has a result.
func (q *queue) runOnce(held *lock.Held, p Process, job, input string) error {
	ctx, result := held.Context(), q.results+"/"+job
	if _, err := p.getHeld(ctx, result); !errors.Is(err, strata.ErrNoNode) {
		return err
	}
	q.env.pause(ctx)
	txn := new(data.Txn).Create(q.log+"/"+job+"-", nil, data.Sequential()).Put(result, []byte(input))
	if q.env.Faults {
		txn.Guard(held)
	}
	_, err := txn.Commit(ctx, p)
	return err
}

func (q *queue) recordCompletion(job string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.completed[job] {
		q.completed[job] = true
		delete(q.backlog, job)
		q.env.Count(jobs, 1)
	}
}

func (q *queue) Progress() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.completed)
}

func (q *queue) Finish() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.finishing = true
	return len(q.backlog) == 0
}

func (q *queue) Check(ctx context.Context, c Client) error {
	log, err := data.GetSubtree(ctx, c, q.log)
	if err != nil {
		return err
	}
	runs := make(map[string]int)
	for _, entry := range log.Znodes[1:] {
		job, _, _ := strings.Cut(path.Base(entry.Path), "-")
		runs[job]++
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	expected := maps.Clone(q.completed)
	for job := range runs {
		expected[job] = true
	}
	for job := range expected {
		if runs[job] != 1 {
			q.env.Violation("%v has run %s %d times, want once", q, job, runs[job])
		}
	}
	return nil
}
