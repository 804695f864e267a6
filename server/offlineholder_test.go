package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

const (
	settingDir = "/config/app"
	addedPath  = settingDir + "/added"
)

// outrunCache changes settingPath and creates addedPath. A feed pauses after each update, so these
// changes do not reach the agent's cache for another millisecond.
func (o *outage) outrunCache() {
	member := o.withoutClient(o.agent)
	o.put(o.t, member, settingPath+"-sibling", "")
	synctest.Wait()
	o.put(o.t, member, settingPath, "new")
	o.put(o.t, member, addedPath, "new")
}

func (o *outage) killAll() {
	for member := range outageMembers {
		o.kill(member)
	}
}

// acquire takes a lock at the agent, with a lease that outlasts a member's restart.
func (o *outage) acquire(before func()) context.Context {
	s, err := o.NewSession(o.t.Context(), o.agent, 30*time.Second)
	if err != nil {
		o.t.Fatalf("open a session: %v", err)
	}
	o.t.Cleanup(func() { _ = s.Close(o.t.Context()) })
	before()
	held, err := lock.New(s, "/locks/a").Acquire(o.t.Context())
	if err != nil {
		o.t.Fatalf("acquire the lock: %v", err)
	}
	return held.Context()
}

// goReads returns each kind of read of the Go API. A read reports whether its result includes the
// changes of outrunCache.
func (o *outage) goReads() map[string]func(context.Context) (bool, error) {
	a := o.Agent(o.agent)
	watch := func(ctx context.Context, path string, options ...data.Option) (bool, error) {
		for ev, err := range a.Watch(ctx, path, options...) {
			if err != nil || ev.Path == settingPath {
				return string(ev.Value) == "new", err
			}
		}
		return false, ctx.Err()
	}
	return map[string]func(context.Context) (bool, error){
		"get": func(ctx context.Context) (bool, error) {
			value, _, err := a.Get(ctx, settingPath)
			return string(value) == "new", err
		},
		"stat": func(ctx context.Context) (bool, error) {
			_, err := data.Stat(ctx, a, addedPath)
			if errors.Is(err, tiers.ErrNoNode) {
				return false, nil
			}
			return true, err
		},
		"children": func(ctx context.Context) (bool, error) {
			names, err := data.Children(ctx, a, settingDir)
			return slices.Contains(names, "added"), err
		},
		"parts": func(ctx context.Context) (current bool, err error) {
			q := tiers.Query{Parts: []tiers.Part{{Path: settingDir}, {Path: settingPath, Want: tiers.WantData}}}
			<-tiers.FollowParts(ctx, a.Tier(), q, nil, func(i int, v tiers.View, partErr error) {
				if i == 1 {
					current, err = string(v.Data) == "new", partErr
				}
			}).Done()
			return current, err
		},
		"subtree": func(ctx context.Context) (bool, error) {
			v, err := a.Tier().Read(ctx, tiers.Query{Path: settingDir, Want: tiers.WantSubtree, Local: true})
			return slices.Contains(v.Children, addedPath), err
		},
		"feed": func(ctx context.Context) (bool, error) {
			feed, err := tiers.FeedOf(a.Tier(), tiers.FeedQuery{Path: settingDir, Cached: true})
			if err != nil {
				return false, err
			}
			defer feed.Close()
			b, err := feed.Next(ctx)
			isAdded := func(c tiers.Change) bool { return c.Path == addedPath }
			return err == nil && slices.ContainsFunc(b.Changes, isAdded), err
		},
		"bind": func(ctx context.Context) (bool, error) {
			v, err := config.Bind[string](ctx, a, settingPath, config.YAML)
			if err != nil {
				return false, err
			}
			defer v.Close()
			return v.Load() == "new", nil
		},
		"watch": func(ctx context.Context) (bool, error) { return watch(ctx, settingPath) },
		"recursive watch": func(ctx context.Context) (bool, error) {
			return watch(ctx, settingDir, data.Recursive())
		},
	}
}

func TestGoHolderReadsNoOlderDataAtOfflineAgent(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		runOutage(t, fmt.Sprint("restarted member ", restart), func(o *outage) {
			held := o.acquire(o.outrunCache)
			o.killAll()
			if restart {
				o.Restart(0)
				<-time.After(pastFailover)
			}

			var holders sync.WaitGroup
			defer holders.Wait()
			for name, read := range o.goReads() {
				holders.Go(func() {
					if current, err := read(held); err == nil && !current {
						o.t.Errorf("%s under the lock returned older data, want an error", name)
					}
				})
			}

			// The holder's reads delay no others, which also prove that the cache is outdated.
			<-time.After(time.Second)
			for name, read := range o.goReads() {
				start, limit := time.Now(), noWait
				if name == "bind" {
					limit += time.Second // it first tries to read the rollout plan from a member
				}
				current, err := read(o.t.Context())
				if took := time.Since(start); current || err != nil || took > limit {
					o.t.Errorf("%s without the lock: current = %t, %v after %v, want the cached data immediately",
						name, current, err, took)
				}
			}
			if err := held.Err(); err != nil {
				o.t.Errorf("the lock's context = %v, want it to outlast the reads without the lock", err)
			}
		})
	}
}

func TestHolderReadsCurrentCacheAtOfflineAgent(t *testing.T) {
	t.Parallel()
	runOutage(t, "Go", func(o *outage) {
		held := o.acquire(o.outrunCache)
		<-time.After(time.Second)
		o.killAll()
		<-time.After(2 * time.Second)
		for name, read := range o.goReads() {
			if current, err := read(held); !current || err != nil {
				o.t.Errorf("%s under the lock: current = %t, %v, want the new data", name, current, err)
			}
		}
	})
	runOutage(t, "ZooKeeper", func(o *outage) {
		wantCode(o.t, o.conn, createOp("/lock", true), jute.CodeOK)
		<-time.After(time.Second)
		o.killAll()
		<-time.After(2 * time.Second)
		o.get(settingPath, false, noWait)
	})
}

func TestHolderReadsNoOlderDataAtOfflineAutoInstance(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const instances = 4 // the last one has no vote
		c := seeded.NewCluster(t, instances, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Role = coord.Auto
		}))
		network := c.Network(0).(*clustertest.Machine).Net
		network.SetDelay(time.Microsecond, time.Microsecond)
		ctx, node := t.Context(), c.Node(instances-1)
		put := func(path, value string) {
			_, err := node.Put(ctx, path, []byte(value))
			mustDo(t, "set "+path, err)
		}
		put(settingPath, "old")
		for range 3 {
			_, _, err := node.Get(ctx, settingPath)
			mustDo(t, "cache "+settingPath, err)
			<-time.After(time.Second)
		}

		put(settingPath+"-sibling", "")
		synctest.Wait()
		put(settingPath, "new")
		held, err := lock.New(node, "/locks/a").Acquire(ctx)
		mustDo(t, "acquire the lock", err)
		c.Isolate(instances - 1)
		if value, _, err := node.Get(ctx, settingPath); string(value) != "old" {
			t.Errorf("get without the lock = %q, %v, want the cached value", value, err)
		}
		mustDo(t, "keep the lock", held.Context().Err())
		if value, _, err := node.Get(held.Context(), settingPath); err == nil {
			t.Errorf("get under the lock = %q, want an error", value)
		}
	})
}

// A barrier, and not a mark, protects a write to an eventual route.
func TestHolderReadsItsEventualWriteAtOfflineAgent(t *testing.T) {
	t.Parallel()
	runOutage(t, "Go", func(o *outage) {
		held, a := o.acquire(func() {}), o.Agent(o.agent)
		o.put(o.t, o.withoutClient(o.agent), instancePath+"-sibling", "")
		synctest.Wait()
		// If the cache has any watch, the result waits for the feed, so the members fail first.
		written := make(chan error)
		go func() {
			_, err := a.Put(held, instancePath, []byte("new"))
			written <- err
		}()
		<-time.After(100 * time.Microsecond)
		o.killAll()
		if err := <-written; err != nil {
			o.t.Fatalf("set %s: %v", instancePath, err)
		}
		o.wantAtAgent(o.t, o.agent, instancePath, "old")
		if value, _, err := a.Get(held, instancePath); err == nil {
			o.t.Errorf("get %s under the lock = %q, want an error", instancePath, value)
		}
	})
}

func TestZooKeeperHolderReadsNoOlderDataAtOfflineAgent(t *testing.T) {
	t.Parallel()
	runOutage(t, "members refuse", func(o *outage) {
		get := jute.NodeOp{Op: jute.OpGetData, Path: settingPath}
		watched := watchedRead(jute.OpGetData, settingPath)
		reads := []struct {
			op     jute.Opcode
			record []byte
			conn   *zkclient.Conn
		}{
			{op: jute.OpGetData, record: get.Append(nil)},
			{op: jute.OpGetData, record: watched.Append(nil)},
			{op: jute.OpExists, record: get.Append(nil)},
			{op: jute.OpGetChildren, record: get.Append(nil)},
			{op: jute.OpMultiRead, record: jute.AppendMulti(nil, []jute.NodeOp{get})},
		}
		for i := range reads {
			reads[i].conn = o.connect(o.t, o.agent, zkclient.Session{Timeout: 30 * time.Second})
		}
		o.outrunCache()
		for i, read := range reads {
			wantCode(o.t, read.conn, createOp(fmt.Sprint("/lock", i), true), jute.CodeOK)
		}
		wantCode(o.t, o.conn, setOp("/strong"), jute.CodeOK)
		o.killAll()

		var holders sync.WaitGroup
		defer holders.Wait()
		for _, read := range reads {
			holders.Add(1)
			read.conn.Send(read.op, read.record, func(r zkclient.Reply) {
				defer holders.Done()
				if r.OK() && (read.op != jute.OpMultiRead || outcomeOf(&r) == "old") {
					o.t.Errorf("%v under the lock = %v, %s, want a failure", read.op, &r, outcomeOf(&r))
				}
			})
		}

		// This session has seen the same commits, but has no lease.
		<-time.After(time.Second)
		if r := (zkclient.Reply{Body: o.get(settingPath, false, noWait)}); outcomeOf(&r) != "old" {
			o.t.Errorf("getData %s without a lock = %s, want the cached value", settingPath, outcomeOf(&r))
		}
	})
}
