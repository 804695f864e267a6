package availability

import "time"

const (
	// deployOutage exceeds the longest default session, which is Curator's 40 seconds.
	deployOutage = time.Minute
	// deployAftermath is the time for which the measurement continues after a fault of the cluster.
	// It includes the expiry of abandoned sessions, and the late reconnects of kazoo.
	deployAftermath = 100 * time.Second
	// drainTime is the time for which an instance serves requests after its shutdown has begun.
	drainTime = 5 * time.Second
)

// mainBatch runs until the end of the trial, and includes the callers and the replacements.
const mainBatch = 0

// schedule describes what happens to the instances of every service in a deploy row.
type schedule struct {
	// batches holds the initial number of instances in each batch, starting with mainBatch. A batch
	// has one process per library, so its instances stop together.
	batches []int
	steps   []step
}

// step is an event at a time relative to the start of the fault.
type step struct {
	at  time.Duration
	run func(*deployment)
}

// rollingDeploy replaces four of six instances during the fault.
var rollingDeploy = &schedule{[]int{2, 2, 2}, []step{
	{10 * time.Second, func(d *deployment) { d.crash(1); d.startInstances(mainBatch, 2) }},
	{30 * time.Second, func(d *deployment) { d.shutDown(2); d.startInstances(mainBatch, 2) }},
	{30*time.Second + drainTime, func(d *deployment) { d.crash(2) }},
}}

// missedDeploy replaces all instances while a follower is down, and ends before the fault.
var missedDeploy = &schedule{[]int{0, 6}, []step{
	{-50 * time.Second, func(d *deployment) { d.bed.kill(lastFollower) }},
	{-40 * time.Second, func(d *deployment) { d.startInstances(mainBatch, 6) }},
	{-30 * time.Second, func(d *deployment) { d.shutDown(1) }},
	{-30*time.Second + drainTime, func(d *deployment) { d.crash(1) }},
}}

// massExit ends some of the instances without closing their sessions, and does not replace them.
func massExit(exiting, total int, at time.Duration) *schedule {
	return &schedule{[]int{total - exiting, exiting}, []step{
		{at, func(d *deployment) { d.crash(1) }},
	}}
}
