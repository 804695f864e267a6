package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// VoterList names a cluster's voters, so that an instance without a leader can report which of them
// it is waiting for. The leader creates it, and it spreads with the instances' status. An instance
// that stopped early thus learns from the others where the votes went afterwards.
type VoterList struct {
	Cluster string        `json:"cluster"`
	Time    time.Time     `json:"time"` // when the leader reported the list, by its own clock
	Voters  []ListedVoter `json:"voters"`
}

func (l *VoterList) addresses() (addrs []string) {
	for _, v := range l.Voters {
		addrs = append(addrs, v.Address)
	}
	return addrs
}

// ListedVoter is an element of a VoterList.
type ListedVoter struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// String returns the name and the address, or the one that is known.
func (v ListedVoter) String() string {
	if v.Name == "" || v.Address == "" || v.Address == v.Name {
		return cmp.Or(v.Name, v.Address)
	}
	return v.Name + " at " + v.Address
}

// votersOf returns the voters in a member's Raft configuration.
func votersOf(m Member) (voters []ListedVoter) {
	for _, s := range m.Raft().Servers() {
		if !s.Voter {
			continue
		}
		v := ListedVoter{s.Name, s.Address}
		if now, ok := m.Roster().Address(s.Name); ok {
			v.Address = now
		}
		voters = append(voters, v)
	}
	return voters
}

// knownVoters returns the latest list for the instance's cluster, or the zero value.
func (e *exchange) knownVoters() VoterList {
	cluster := e.instance.dir.State().Cluster
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.voters.Cluster != cluster {
		return VoterList{}
	}
	return e.voters
}

// learnVoters stores a list of the instance's cluster if it is newer than the known one. A list that
// comes directly from the leader always is, regardless of the clocks.
func (e *exchange) learnVoters(list VoterList, fromLeader bool) {
	if len(list.Voters) == 0 || list.Cluster != e.instance.dir.State().Cluster {
		return
	}
	list.Voters = list.Voters[:min(len(list.Voters), maxMembers)]
	e.mu.Lock()
	defer e.mu.Unlock()
	if !fromLeader && list.Cluster == e.voters.Cluster && !list.Time.After(e.voters.Time) {
		return
	}
	if !slices.Equal(list.Voters, e.voters.Voters) {
		e.votersChanged.Set()
	}
	e.voters = list
}

// absentVoters returns the last known voters that are not among the instances that responded to a
// failed search for the leader. A voter that has restarted with an empty directory is absent,
// because it has a new name.
func (e *exchange) absentVoters(responded []Status) []ListedVoter {
	var voters []ListedVoter
	if m := e.instance.Member(); m != nil {
		voters = votersOf(m)
	}
	if len(voters) == 0 {
		voters = slices.Clone(e.knownVoters().Voters)
	}
	if len(voters) == 0 { // aliveFile is missing, so only the addresses are known
		for _, addr := range e.instance.dir.State().Members {
			voters = append(voters, ListedVoter{Address: addr})
		}
	}
	return slices.DeleteFunc(voters, func(v ListedVoter) bool {
		return slices.ContainsFunc(responded, func(x Status) bool {
			return x.Name == v.Name || v.Name == "" && x.Address == v.Address && x.Votes
		})
	})
}

// describeWait returns what an instance without a leader is waiting for, and the first remedy.
func describeWait(absent []ListedVoter) string {
	var names []string
	for _, v := range absent[:min(len(absent), maxMissing)] {
		names = append(names, v.String())
	}
	switch len(names) {
	case 0:
		return "start its voters with their directories"
	case 1:
		return fmt.Sprintf("waiting for voter %s: start it with its directory", names[0])
	}
	return fmt.Sprintf("waiting for voters %s: start them with their directories",
		strings.Join(names, ", "))
}
