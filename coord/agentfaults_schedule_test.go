package coord

import (
	"fmt"
	"math/rand/v2"
	"time"

	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
)

// schedule returns a random fault schedule of the given length.
func (w *agentWorkload) schedule(r *rand.Rand, length time.Duration) nemesis.Schedule {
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

// restart returns a random fault that must not expire a session or lose a lock.
func (w *agentWorkload) restart(r *rand.Rand) nemesis.Fault {
	switch r.IntN(8) {
	case 0:
		return nemesis.Kill{Who: nemesis.Leader}
	case 1:
		return nemesis.Stop{}
	case 2:
		return nemesis.Handover{}
	case 3, 4:
		return w.resetAgentConnection()
	}
	return w.killServingMember()
}

func (w *agentWorkload) anyFault(r *rand.Rand) nemesis.Fault {
	target := []nemesis.Who{nemesis.Anyone, nemesis.Leader}[r.IntN(2)]
	switch r.IntN(25) {
	case 22, 23, 24:
		return nemesis.DiskSlow{
			Who: target, By: time.Millisecond + time.Duration(r.Int64N(int64(300*time.Millisecond))),
		}
	case 20, 21:
		return w.slowLinks()
	case 0:
		return nemesis.Kill{All: true}
	case 1:
		return nemesis.Partition{Shape: nemesis.Isolate}
	case 2:
		shapes := []nemesis.Cut{nemesis.Symmetric, nemesis.OneWay, nemesis.Bridge, nemesis.Deaf}
		return nemesis.Partition{Shape: shapes[r.IntN(len(shapes))], Who: target}
	case 3:
		return nemesis.Delay{High: time.Duration(r.Int64N(int64(300 * time.Millisecond)))}
	case 4:
		return nemesis.Loss{Share: 0.2 * r.Float64()}
	case 5:
		return nemesis.Reset{Who: target}
	case 6, 7:
		return w.freezeMember(target)
	case 8, 9:
		return w.freezeAgent()
	case 10, 11, 12:
		return w.partitionAgent()
	case 13, 14:
		return w.killAgent()
	}
	return w.restart(r)
}

// agentFault is a fault that targets a random agent.
type agentFault struct {
	kind   string
	inject func(a *agentHost, r *rand.Rand) (heal func(), report string)
	w      *agentWorkload
}

func (f agentFault) Kind() string { return f.kind }

func (f agentFault) Inject(_ nemesis.Cluster, r *rand.Rand) (func() error, string) {
	heal, report := f.inject(f.w.agents[r.IntN(len(f.w.agents))], r)
	if heal == nil {
		return nil, report
	}
	return func() error { heal(); return nil }, report
}

// member returns the name and host of the member that serves the agent, or empty strings.
func (a *agentHost) member() (name, host string) {
	if p := a.current(); p != nil {
		name = p.Member()
	}
	if name != "" {
		host = a.w.c.Host(name)
	}
	return name, host
}

// resetAgentConnection makes an agent reconnect, to the same member or another.
func (w *agentWorkload) resetAgentConnection() nemesis.Fault {
	return agentFault{"agent moved", func(a *agentHost, _ *rand.Rand) (func(), string) {
		name, host := a.member()
		w.c.net.Reset(a.host, host)
		return nil, fmt.Sprintf("%s, which was at %s", a.name, name)
	}, w}
}

// killServingMember kills the member that serves an agent.
func (w *agentWorkload) killServingMember() nemesis.Fault {
	return agentFault{"agent's member killed", func(a *agentHost, _ *rand.Rand) (func(), string) {
		name, _ := a.member()
		if name == "" {
			return nil, a.name + " has no member"
		}
		w.c.Kill(name, 0)
		return func() {
			if !w.c.Running(name) {
				_ = w.c.Start(name) // Start always returns nil
			}
		}, fmt.Sprintf("%s of %s", name, a.name)
	}, w}
}

// partitionAgent blocks traffic in one or both directions between an agent and its member or all
// members.
func (w *agentWorkload) partitionAgent() nemesis.Fault {
	return agentFault{"agent partitioned", func(a *agentHost, r *rand.Rand) (func(), string) {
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
		}, fmt.Sprintf("%s from %s, outbound: %v, inbound: %v", a.name, name, there, back || !there)
	}, w}
}

// slowLinks delays traffic from the members to an agent, so that its cache lags.
func (w *agentWorkload) slowLinks() nemesis.Fault {
	return agentFault{"slow links", func(a *agentHost, r *rand.Rand) (func(), string) {
		low := 50*time.Millisecond + time.Duration(r.Int64N(int64(300*time.Millisecond)))
		for _, m := range w.c.members {
			w.c.net.SetLinkDelay(m.host, a.host, low, 2*low)
		}
		return w.c.net.ClearLinkDelays, fmt.Sprintf("to %s, at least %v", a.name, low)
	}, w}
}

// freezeAgent suspends an agent's network traffic, as if the process were paused.
func (w *agentWorkload) freezeAgent() nemesis.Fault {
	return agentFault{"agent frozen", func(a *agentHost, _ *rand.Rand) (func(), string) {
		w.c.net.Freeze(a.host)
		return func() { w.c.net.Thaw(a.host) }, a.name
	}, w}
}

// freezeMember suspends a member's network traffic, as if the process were paused.
func (w *agentWorkload) freezeMember(target nemesis.Who) nemesis.Fault {
	return agentFault{"member frozen", func(_ *agentHost, r *rand.Rand) (func(), string) {
		name := w.c.members[r.IntN(len(w.c.members))].name
		if l := w.c.Leader(); target == nemesis.Leader && l != "" {
			name = l
		}
		host := w.c.Host(name)
		w.c.net.Freeze(host)
		return func() { w.c.net.Thaw(host) }, name
	}, w}
}

// killAgent kills an agent and its applications. Healing restarts them.
func (w *agentWorkload) killAgent() nemesis.Fault {
	return agentFault{"agent killed", func(a *agentHost, _ *rand.Rand) (func(), string) {
		a.kill()
		return a.allowRestart, a.name
	}, w}
}
