package coord

import (
	"fmt"
	"math/rand/v2"
	"time"

	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
)

// schedule is what goes wrong in a trial.
func (w *crowd) schedule(r *rand.Rand, length time.Duration) nemesis.Schedule {
	if !w.steady {
		return nemesis.Generate(r, nemesis.Options{
			Length: length, Gap: 2 * time.Second, Longest: 8 * time.Second, Make: w.anyFault,
		})
	}
	s := nemesis.Schedule{Length: length}
	for at := time.Duration(0); at < s.Length; at += 3 * time.Second {
		at += time.Duration(r.Int64N(int64(2 * time.Second)))
		lasts := time.Duration(r.Int64N(int64(2 * time.Second)))
		s.Steps = append(s.Steps, nemesis.Step{At: at, For: lasts, Fault: w.restart(r)})
		at += lasts
	}
	return s
}

// restart draws a fault that ends no session and loses no lock.
func (w *crowd) restart(r *rand.Rand) nemesis.Fault {
	switch r.IntN(8) {
	case 0:
		return nemesis.Kill{Who: nemesis.Leader}
	case 1:
		return nemesis.Stop{}
	case 2:
		return nemesis.Handover{}
	case 3, 4:
		return w.moved()
	}
	return w.killedHost()
}

func (w *crowd) anyFault(r *rand.Rand) nemesis.Fault {
	who := []nemesis.Who{nemesis.Anyone, nemesis.Leader}[r.IntN(2)]
	switch r.IntN(25) {
	case 22, 23, 24:
		return nemesis.DiskSlow{
			Who: who, By: time.Millisecond + time.Duration(r.Int64N(int64(300*time.Millisecond))),
		}
	case 20, 21:
		return w.slowWay()
	case 0:
		return nemesis.Kill{All: true}
	case 1:
		return nemesis.Partition{Shape: nemesis.Isolate}
	case 2:
		shapes := []nemesis.Cut{nemesis.Symmetric, nemesis.OneWay, nemesis.Bridge, nemesis.Deaf}
		return nemesis.Partition{Shape: shapes[r.IntN(len(shapes))], Who: who}
	case 3:
		return nemesis.Delay{High: time.Duration(r.Int64N(int64(300 * time.Millisecond)))}
	case 4:
		return nemesis.Loss{Share: 0.2 * r.Float64()}
	case 5:
		return nemesis.Reset{Who: who}
	case 6, 7:
		return w.frozenMember(who)
	case 8, 9:
		return w.frozenAgent()
	case 10, 11, 12:
		return w.cutOff()
	case 13, 14:
		return w.killedAgent()
	}
	return w.restart(r)
}

// crowdFault is a fault that is about agents.
type crowdFault struct {
	kind   string
	inject func(a *crowdAgent, r *rand.Rand) (heal func(), story string)
	w      *crowd
}

func (f crowdFault) Kind() string { return f.kind }

func (f crowdFault) Inject(_ nemesis.Cluster, r *rand.Rand) (func() error, string) {
	heal, story := f.inject(f.w.agents[r.IntN(len(f.w.agents))], r)
	if heal == nil {
		return nil, story
	}
	return func() error { heal(); return nil }, story
}

// member is the host of an agent's member, with its name; empty while it has none.
func (a *crowdAgent) member() (name, host string) {
	if p := a.program(); p != nil {
		name = p.Member()
	}
	if name != "" {
		host = a.w.c.Host(name)
	}
	return name, host
}

// moved makes an agent go to another member, or come again to its own.
func (w *crowd) moved() nemesis.Fault {
	return crowdFault{"agent moved", func(a *crowdAgent, _ *rand.Rand) (func(), string) {
		name, host := a.member()
		w.c.net.Reset(a.host, host)
		return nil, fmt.Sprintf("%s, which was at %s", a.name, name)
	}, w}
}

// killedHost kills the member that serves an agent.
func (w *crowd) killedHost() nemesis.Fault {
	return crowdFault{"agent's member killed", func(a *crowdAgent, _ *rand.Rand) (func(), string) {
		name, _ := a.member()
		if name == "" {
			return nil, a.name + " has none"
		}
		w.c.Kill(name, 0)
		return func() {
			if !w.c.Running(name) {
				_ = w.c.Start(name) // which never fails
			}
		}, fmt.Sprintf("%s of %s", name, a.name)
	}, w}
}

// cutOff takes an agent the way to its member, or to all, or the way back.
func (w *crowd) cutOff() nemesis.Fault {
	return crowdFault{"agent cut off", func(a *crowdAgent, r *rand.Rand) (func(), string) {
		name, host := a.member()
		hosts := []string{host}
		if r.IntN(3) == 0 {
			name, hosts = "all", nil
			for _, m := range w.c.members {
				hosts = append(hosts, m.host)
			}
		}
		there, back := r.IntN(3) > 0, r.IntN(3) > 0
		for _, h := range hosts {
			if there {
				w.c.net.Cut(a.host, h)
			}
			if back || !there {
				w.c.net.Cut(h, a.host)
			}
		}
		return func() {
			for _, h := range hosts {
				w.c.net.Mend(a.host, h)
				w.c.net.Mend(h, a.host)
			}
		}, fmt.Sprintf("%s from %s, there: %v, back: %v", a.name, name, there, back || !there)
	}, w}
}

// slowWay makes the ways from the members to an agent slow, so that its copies lag behind.
func (w *crowd) slowWay() nemesis.Fault {
	return crowdFault{"slow way", func(a *crowdAgent, r *rand.Rand) (func(), string) {
		low := 50*time.Millisecond + time.Duration(r.Int64N(int64(300*time.Millisecond)))
		for _, m := range w.c.members {
			w.c.net.SetLinkDelay(m.host, a.host, low, 2*low)
		}
		return w.c.net.ClearLinkDelays, fmt.Sprintf("to %s, %v and more", a.name, low)
	}, w}
}

// frozenAgent has an agent stand still, as others see it.
func (w *crowd) frozenAgent() nemesis.Fault {
	return crowdFault{"agent frozen", func(a *crowdAgent, _ *rand.Rand) (func(), string) {
		w.c.net.Freeze(a.host)
		return func() { w.c.net.Thaw(a.host) }, a.name
	}, w}
}

// frozenMember has a member stand still, as others see it.
func (w *crowd) frozenMember(who nemesis.Who) nemesis.Fault {
	return crowdFault{"member frozen", func(_ *crowdAgent, r *rand.Rand) (func(), string) {
		name := w.c.members[r.IntN(len(w.c.members))].name
		if l := w.c.Leader(); who == nemesis.Leader && l != "" {
			name = l
		}
		host := w.c.Host(name)
		w.c.net.Freeze(host)
		return func() { w.c.net.Thaw(host) }, name
	}, w}
}

// killedAgent kills an agent with its programs, and starts them again.
func (w *crowd) killedAgent() nemesis.Fault {
	return crowdFault{"agent killed", func(a *crowdAgent, _ *rand.Rand) (func(), string) {
		a.kill()
		return a.revive, a.name
	}, w}
}
