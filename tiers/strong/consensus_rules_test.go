package strong

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// stepKind is a class of storage calls or messages.
type stepKind uint8

const (
	readStable stepKind = iota
	readLog
	readSnapshot
	writeTerm
	writeVote
	writeOtherKey
	appendEntries
	appendConfiguration
	truncateLog
	compactLog
	writeSnapshot
	commitSnapshot
	removeSnapshot
	sendPreVote
	sendVote
	sendTimeoutNow
	sendHeartbeat
	sendAppend
	sendSnapshot
	sendOther // Strata's own RPCs, handshakes and parts of large messages
)

// stepKinds holds the bias of the search. weight is how often a rule selects the kind. maxRate is
// the highest probability with which a rule fires, which is low for frequent steps so that the
// cluster still makes progress.
var stepKinds = [...]struct {
	name    string
	weight  int
	maxRate float64
}{
	readStable:          {"stable store read", 1, 0.5},
	readLog:             {"log read", 2, 0.1},
	readSnapshot:        {"snapshot read", 1, 0.3},
	writeTerm:           {"term write", 6, 0.8},
	writeVote:           {"vote write", 8, 0.8},
	writeOtherKey:       {"stable store write", 1, 0.5},
	appendEntries:       {"log append", 3, 0.2},
	appendConfiguration: {"configuration append", 3, 0.6},
	truncateLog:         {"log truncation", 4, 1},
	compactLog:          {"log compaction", 2, 0.6},
	writeSnapshot:       {"snapshot write", 1, 0.3},
	commitSnapshot:      {"snapshot commit", 3, 0.8},
	removeSnapshot:      {"snapshot removal", 1, 0.5},
	sendPreVote:         {"RequestPreVote", 1, 0.6},
	sendVote:            {"RequestVote", 6, 0.8},
	sendTimeoutNow:      {"TimeoutNow", 2, 1},
	sendHeartbeat:       {"heartbeat", 2, 0.1},
	sendAppend:          {"AppendEntries", 4, 0.3},
	sendSnapshot:        {"InstallSnapshot", 2, 1},
	sendOther:           {"other message", 1, 0.05},
}

// consensusStep is a point at which a fault can be injected.
type consensusStep struct {
	kind   stepKind
	member string // the caller or sender
	peer   string // the receiver; empty for a storage call
	// second is set after a storage call has taken effect, and for the response to a request.
	second bool
	detail fmt.Stringer // may be nil
}

func (s consensusStep) String() string {
	name := stepKinds[s.kind].name
	switch {
	case s.peer != "" && s.second:
		name = fmt.Sprintf("-> %s %s response", s.peer, name)
	case s.peer != "":
		name = fmt.Sprintf("-> %s %s", s.peer, name)
	case s.second:
		name = "finishes " + name
	default:
		name = "begins " + name
	}
	if s.detail == nil {
		return s.member + " " + name
	}
	return fmt.Sprintf("%s %s: %v", s.member, name, s.detail)
}

// stepEffect is the effect of a rule on the step that triggers it.
type stepEffect uint8

const (
	effectNone  stepEffect = iota
	effectDelay            // delay only this call, or the connection of this message
	effectCrash            // crash the process or cut the power
	effectError            // fail the write with EIO, or reset the connections to the receiver
)

// clusterEvent is a disturbance of the whole cluster.
type clusterEvent uint8

const (
	eventNone clusterEvent = iota
	eventCampaign
	eventRivalCampaigns // several members campaign at almost the same time
	eventHandover
	eventPartition
	eventStall // the connections to a member stall, and resume in random order
	eventLag   // a member receives no entries, but continues to receive heartbeats and to vote
	eventHeal
	eventCrash
	eventStop
	eventMembership
	eventWrite
)

// These are the relative frequencies of the effects and events over all seeds.
var (
	effectWeights = []int{effectNone: 2, effectDelay: 6, effectCrash: 4, effectError: 2}
	eventWeights  = []int{
		eventCampaign: 5, eventRivalCampaigns: 3, eventHandover: 3, eventPartition: 4,
		eventStall: 5, eventLag: 3, eventHeal: 2, eventCrash: 1, eventStop: 1,
		eventMembership: 3, eventWrite: 2,
	}
)

// faultFocus biases a round toward the steps and events of one part of Raft.
type faultFocus struct {
	name   string
	kinds  []stepKind
	events []clusterEvent
}

// focusFactor multiplies the weights of the steps and events in a faultFocus.
const focusFactor = 5

var faultFocuses = []faultFocus{
	{name: "all steps"},
	{
		"term changes", []stepKind{writeTerm, sendVote, sendHeartbeat, sendTimeoutNow},
		[]clusterEvent{eventCampaign, eventHandover, eventStall},
	},
	{
		"votes", []stepKind{writeVote},
		[]clusterEvent{eventCampaign, eventRivalCampaigns, eventLag},
	},
	{
		"split votes", []stepKind{writeVote, sendVote},
		[]clusterEvent{eventRivalCampaigns, eventLag, eventStall},
	},
	{"message order", []stepKind{sendVote}, []clusterEvent{eventCampaign, eventStall, eventLag}},
	{
		"truncation", []stepKind{appendEntries, truncateLog, sendAppend, readLog},
		[]clusterEvent{eventPartition},
	},
	{
		"snapshots",
		[]stepKind{truncateLog, compactLog, commitSnapshot, readSnapshot, sendSnapshot},
		[]clusterEvent{eventPartition, eventLag},
	},
	{"membership", []stepKind{appendConfiguration, truncateLog}, []clusterEvent{eventMembership}},
}

// eventWeights returns random frequencies for the events of a round.
func (f faultFocus) eventWeights(r *rand.Rand) []int {
	weights := make([]int, len(eventWeights))
	for i, w := range eventWeights {
		weights[i] = w * r.IntN(3)
	}
	weights[eventCampaign]++
	for _, e := range f.events {
		weights[e] = eventWeights[e] * focusFactor
	}
	return weights
}

// faultRule injects a fault into a random fraction of the steps of one kind.
type faultRule struct {
	kind     stepKind
	second   bool
	member   string // if not empty, only this member's storage calls and incoming messages match
	rate     float64
	effect   stepEffect
	event    clusterEvent  // starts together with the effect
	duration time.Duration // the upper limit of a delay or of the downtime after a crash
}

func pickWeighted(r *rand.Rand, weights []int) int {
	sum := 0
	for _, w := range weights {
		sum += w
	}
	i := 0
	for n := r.IntN(sum); n >= weights[i]; i++ {
		n -= weights[i]
	}
	return i
}

// logUniform returns a duration between low and high. Each order of magnitude is equally likely.
func logUniform(r *rand.Rand, low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
}

func (rule faultRule) matches(s consensusStep) bool {
	return rule.kind == s.kind && rule.second == s.second &&
		(rule.member == "" || rule.member == cmp.Or(s.peer, s.member))
}

func newFaultRule(r *rand.Rand, focus faultFocus, members []string) faultRule {
	var weights []int
	for _, k := range stepKinds {
		weights = append(weights, k.weight)
	}
	for _, kind := range focus.kinds {
		weights[kind] *= focusFactor
	}
	rule := faultRule{
		kind: stepKind(pickWeighted(r, weights)), second: r.IntN(2) == 0,
		effect:   stepEffect(pickWeighted(r, effectWeights)),
		duration: logUniform(r, 5*time.Millisecond, 2*time.Second),
	}
	rule.rate = stepKinds[rule.kind].maxRate * (0.1 + 0.9*r.Float64())
	if r.IntN(3) == 0 { // the other members keep the cluster available, so the rate can be higher
		rule.member, rule.rate = members[r.IntN(len(members))], 3*rule.rate
	}
	if rule.kind <= readSnapshot && rule.effect == effectError {
		rule.effect = effectDelay // a member that cannot read its data halts by design
	}
	if rule.effect == effectNone || r.IntN(3) == 0 {
		rule.event = clusterEvent(pickWeighted(r, focus.eventWeights(r)))
	}
	return rule
}
