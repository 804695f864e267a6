package strong

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A handler can be delayed after it has checked the leader's term. The voters that it reads then
// may be those of a later term, whose quorums say nothing about the leader's.
func TestLeaderThatIsDeposedDuringRequestConfirmsNothing(t *testing.T) {
	for name, confirms := range map[string]func(x *readIndex, request []byte) bool{
		"methodReadIndex": func(x *readIndex, request []byte) bool {
			_, ok := x.confirmByRequest(request)
			return ok
		},
		"methodLeaderState": func(x *readIndex, _ []byte) bool {
			_, err := x.handleLeaderState(nil)
			return err == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSettled(t, 5, func(t *testing.T, c *cluster, old *member) {
				reader, next := c.others(old)[0], c.others(old)[1]
				request := reader.tier.readIndex.requestBody()
				c.isolate(old)
				three := raft.Configuration{}
				for _, m := range []*member{old, reader, next} {
					three.Servers = append(three.Servers,
						raft.Server{ID: raft.ServerID(m.name), Address: raft.ServerAddress(m.address())})
				}
				term, last := old.tier.currentTerm(), old.tier.lastIndex()
				e := old.secondEngine()
				e.diverged = func() error { // the last condition of leaderTerm
					old.tell(t, &raft.AppendEntriesRequest{
						RPCHeader: next.rpcHeader(), Term: term + 1, PrevLogEntry: last, PrevLogTerm: term,
						Entries: []*raft.Log{{
							Index: last + 1, Term: term + 1, Type: raft.LogConfiguration,
							Data: raft.EncodeConfiguration(three),
						}},
					})
					return nil
				}
				if confirms(newReadIndex(e, nil), request) {
					t.Error("the deposed leader returned its commit index, want a refusal")
				}
				if others, _ := e.voters(); len(others) != 2 {
					t.Errorf("the other voters = %v, want the two of the later term", others)
				}
			})
		})
	}
}
