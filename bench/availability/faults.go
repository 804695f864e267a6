package availability

import (
	"cmp"
	"time"

	"github.com/strata-coord/strata/bench/degrade"
)

// fault is one row of the benchmark. When it ends, the trial heals all links and disks, and resumes
// or restarts the members.
type fault struct {
	name, description string

	// prepare, if not nil, runs before the warm-up. apply runs when the measurement starts. It
	// is nil in a deploy that leaves the cluster healthy.
	prepare, apply func(*testbed)

	duration      time.Duration // the default is 20 seconds
	warmUp        time.Duration // the default is defaultWarmUp
	session       time.Duration // the holders' session timeout; the default is defaultSession
	tick          time.Duration // if not 0, replaces the servers' tick to allow shorter sessions
	holdersAt     []role        // the members to which holders first connect; the default is all
	absent        []role        // the members that are killed before the holders register
	largeValue    int           // if not 0, the size of the values of one writer at the leader
	registrations int           // per holder; the default is 1
	readonly      bool          // add readers on a readonly route, except for etcd, which has no routes
	deploy        *schedule     // if not nil, replaces the load and the holders
}

func (f fault) length() time.Duration { return cmp.Or(f.duration, 20*time.Second) }

func (f fault) warmUpLength() time.Duration { return cmp.Or(f.warmUp, defaultWarmUp) }

// appliesTo reports whether the system can run the row. etcd's leases are whole seconds, and it
// does not serve the clients of the rolling deploy.
func (f fault) appliesTo(system string) bool {
	return system != etcd || (f.session%time.Second == 0 && f.deploy == nil)
}

const (
	ms   = time.Millisecond
	hang = time.Hour // an fsync delay that lasts until the fault ends
)

var down = degrade.Link{Loss: 1}

var faults = []fault{
	{
		name: "healthy", description: "No fault, as a control.",
		apply: func(*testbed) {},
	},
	{
		name: "crash-leader", description: "The leader receives SIGKILL.",
		apply: func(b *testbed) { b.kill(leader) },
	},
	{
		name: "crash-follower", description: "A follower receives SIGKILL.",
		apply: func(b *testbed) { b.kill(follower) },
	},
	{
		name: "pause-leader", description: "The leader receives SIGSTOP.",
		apply: func(b *testbed) { b.pause(leader) },
	},
	{
		name: "pause-follower", description: "A follower receives SIGSTOP.",
		apply: func(b *testbed) { b.pause(follower) },
	},
	{
		name: "disk-spikes", description: "One fsync in five takes 700 ms, on every member.",
		duration: 45 * time.Second,
		apply:    func(b *testbed) { b.slowDisks(members, 700*ms, 0.2) },
	},
	{
		name: "disk-slow-election", description: "Every fsync takes 300 ms, and then the leader crashes.",
		duration: 30 * time.Second,
		prepare:  func(b *testbed) { b.slowDisks(members, 300*ms, 1) },
		apply:    func(b *testbed) { b.kill(leader) },
	},
	{
		name: "disk-hang-leader", description: "No fsync completes on the leader.",
		apply: func(b *testbed) { b.slowDisks(leader, hang, 1) },
	},
	{
		name: "disk-hang-all", description: "No fsync completes on any member.",
		duration: 3 * time.Second,
		apply:    func(b *testbed) { b.slowDisks(members, hang, 1) },
	},
	{
		name: "latency-spike", description: "The round trip between members rises to 700 ms.",
		duration: 25 * time.Second,
		apply:    func(b *testbed) { b.between(members, members, degrade.Link{Delay: 350 * ms}) },
	},
	{
		name: "loss-heavy", description: "Links between members lose 20% of their packets.",
		apply: func(b *testbed) { b.between(members, members, degrade.Link{Loss: 0.2}) },
	},
	{
		name:        "loss-large-writes",
		description: "Members have an 80 ms round trip with 1% loss. One client writes 600 kB values.",
		duration:    30 * time.Second, largeValue: 600_000,
		apply: func(b *testbed) {
			b.between(members, members, degrade.Link{Delay: 40 * ms, Loss: 0.01})
		},
	},
	{
		name:        "loss-rejoin",
		description: "Members have an 80 ms round trip with 5% loss. A follower restarts after missing about 4,000 registrations.",
		duration:    75 * time.Second, registrations: 4000 / holderCount, absent: follower,
		apply: func(b *testbed) {
			b.between(members, members, degrade.Link{Delay: 40 * ms, Loss: 0.05})
			b.restart(follower)
		},
	},
	{
		name:        "mtu-black-hole",
		description: "The leader's links to its followers drop packets above 1,400 bytes. One client writes 4 kB values.",
		duration:    45 * time.Second, largeValue: 4000,
		apply: func(b *testbed) { b.between(leader, followers, degrade.Link{MTU: 1400}) },
	},
	{
		name: "udp-blocked", description: "Links between members drop UDP.",
		apply: func(b *testbed) { b.between(members, members, degrade.Link{BlockUDP: true}) },
	},
	{
		name: "partition-leader", description: "The leader reaches the clients, but neither follower.",
		apply: func(b *testbed) { b.between(leader, followers, down) },
	},
	{
		name: "partition-partial", description: "Only the link between the leader and one follower is down.",
		apply: func(b *testbed) { b.between(leader, follower, down) },
	},
	{
		name: "partition-one-way", description: "The leader can send to its followers, but receives nothing from them.",
		apply: func(b *testbed) { b.oneWay(followers, leader, down) },
	},
	{
		name:        "site-failure",
		description: "Members have a 60 ms round trip with 1% loss, and then the leader becomes unreachable. Holders at the followers have 900 ms sessions, which need a 200 ms tick.",
		duration:    10 * time.Second, session: 900 * ms, tick: 200 * ms, holdersAt: followers,
		warmUp: 30 * time.Second, // lets adaptive timeouts adjust to the links
		prepare: func(b *testbed) {
			b.between(members, members, degrade.Link{Delay: 30 * ms, Loss: 0.01})
		},
		apply: func(b *testbed) { b.between(leader, allHosts, down) },
	},
	{
		name: "quorum-crash", description: "Both followers receive SIGKILL.",
		apply: func(b *testbed) { b.kill(followers) },
	},
	{
		name: "quorum-partition", description: "Each member reaches the clients, but no other member.",
		readonly: true,
		apply:    func(b *testbed) { b.between(members, members, down) },
	},
	{
		name: "network-outage", description: "The whole network is down. Holders have 20 s sessions.",
		duration: 25 * time.Second, session: 20 * time.Second,
		apply: func(b *testbed) { b.between(allHosts, allHosts, down) },
	},
	{
		name: "deploy-control", description: "A rolling deploy without a fault.",
		duration: deployOutage, deploy: rollingDeploy,
	},
	{
		name: "deploy-kill-two", description: "During a deploy, the leader and a follower receive SIGKILL.",
		duration: deployOutage, deploy: rollingDeploy,
		apply: func(b *testbed) { b.kill(majority) },
	},
	{
		name: "deploy-kill-all", description: "During a deploy, all members receive SIGKILL.",
		duration: deployOutage, deploy: rollingDeploy,
		apply: func(b *testbed) { b.kill(members) },
	},
	{
		name: "deploy-silence-two", description: "During a deploy, the leader and a follower lose all packets.",
		duration: deployOutage, deploy: rollingDeploy,
		apply: func(b *testbed) { b.between(majority, allHosts, down) },
	},
	{
		name: "deploy-silence-all", description: "During a deploy, all members lose all packets.",
		duration: deployOutage, deploy: rollingDeploy,
		apply: func(b *testbed) { b.between(members, allHosts, down) },
	},
	{
		name:        "deploy-stale-member",
		description: "A follower is down during a deploy. It restarts when the other members receive SIGKILL.",
		duration:    deployOutage, deploy: missedDeploy,
		apply: func(b *testbed) {
			b.kill(majority)
			b.restart(lastFollower)
		},
	},
	{
		name: "deploy-most-crash", description: "Four of six instances crash. The cluster is healthy.",
		duration: 2 * time.Minute, deploy: massExit(4, 6, 0),
	},
	{
		name:        "deploy-scale-down",
		description: "Seven of ten instances exit without closing their sessions. The cluster is healthy.",
		duration:    time.Minute, deploy: massExit(7, 10, 0),
	},
	{
		name:        "deploy-outage-scale-down",
		description: "All members lose all packets. Seven of ten instances exit 10 s after the outage, without closing their sessions.",
		duration:    deployOutage, deploy: massExit(7, 10, deployOutage+10*time.Second),
		apply: func(b *testbed) { b.between(members, allHosts, down) },
	},
}
