package schedules

import (
	"fmt"
	"time"
)

// fault is an injectable fault. do injects it and returns details for the event log.
type fault struct {
	name string
	do   func(*simulation) string
}

// faults lists all faults. Each lasts until the schedule ends or the same fault replaces it.
var faults = []fault{
	{"change parent: ", func(w *simulation) string {
		i := w.IntN(len(w.nodes))
		to := w.parent(i)
		w.nodes[i].up.setParent(to)
		if p, ok := to.(*cacheNode); ok {
			return w.nodes[i].name + " at " + p.name
		}
		return w.nodes[i].name + " at a member"
	}},
	{"break streams: ", func(w *simulation) string {
		p := w.randomNode()
		p.up.breakStreams()
		return p.name
	}},
	{"delay batches: ", func(w *simulation) string {
		p, d := w.randomNode(), w.pickDuration(0, 2*time.Millisecond, 30*time.Millisecond, time.Second)
		p.up.mu.Lock()
		p.up.delay = d
		p.up.mu.Unlock()
		return fmt.Sprint(p.name, " by ", d)
	}},
	{"member lags: ", func(w *simulation) string {
		n := w.IntN(len(w.members))
		lags := w.members[n].lags
		for i := range lags {
			lags[i] = w.pickDuration(0, 0, 20*time.Millisecond, 300*time.Millisecond, 3*time.Second)
		}
		return fmt.Sprint(n, " by ", lags)
	}},
	{"member drops its history: ", func(w *simulation) string {
		n := w.IntN(len(w.members))
		w.members[n].forget()
		return fmt.Sprint(n)
	}},
	{"member restarts: ", func(w *simulation) string {
		n := w.IntN(len(w.members))
		w.members[n].restart()
		return fmt.Sprint(n)
	}},
	{"toggle disconnection: ", func(w *simulation) string {
		p := w.randomNode()
		disconnected := !p.up.isDisconnected()
		p.up.setDisconnected(disconnected)
		return fmt.Sprint(p.name, " ", disconnected)
	}},
	{"start or stop: ", func(w *simulation) string {
		p := w.randomNode()
		if p.mirror != nil {
			p.stop()
			return p.name + " stops"
		}
		p.start()
		return p.name + " starts"
	}},
	{"restart: ", func(w *simulation) string {
		p, how := w.randomNode(), "with its disk"
		p.stop()
		if n := w.IntN(4); p.dir != "" && n == 0 {
			p.wipe()
			how = "without its disk"
		} else if p.old != "" && n > 1 {
			p.restoreDisk()
			how = "with an outdated disk"
		}
		p.start()
		return p.name + " " + how
	}},
	{"back up disk: ", func(w *simulation) string {
		p := w.randomNode()
		if p.dir == "" {
			return "no disk"
		}
		p.backUpDisk()
		return p.name
	}},
	{"burst of writes", func(w *simulation) string {
		for range 80 {
			<-time.After(2 * time.Millisecond)
			w.model.commit()
			w.catchUp()
		}
		return ""
	}},
	{"client observes the latest zxid: ", func(w *simulation) string {
		p := w.randomNode()
		if z := w.model.tree.Zxid(); p.mirror != nil && !w.gossip {
			p.source.seen.Store(int64(z))
		}
		return p.name
	}},
}

func (w *simulation) randomNode() *cacheNode { return w.nodes[w.IntN(len(w.nodes))] }

func (w *simulation) pickDuration(of ...time.Duration) time.Duration { return of[w.IntN(len(of))] }
