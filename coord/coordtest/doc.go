// Package coordtest runs a Strata cluster inside a test, so that applications can test how they
// handle partitions, pauses, crashes, disk loss and session loss.
//
// The members and agents are the production implementations. Their network and Raft storage are in
// memory, so a cluster opens no sockets, and it runs on fake time in a [testing/synctest] bubble:
//
//	synctest.Test(t, func(t *testing.T) {
//		c := coordtest.NewCluster(t, 3)
//		held, _ := lock.New(c.Node(0), "/locks/job").Acquire(t.Context())
//		c.Isolate(0)
//		<-held.Context().Done()
//		c.Heal()
//	})
//
// A cluster also works outside a bubble, where timeouts take real time. Clusters share no state, so
// tests may run in parallel.
//
// Members and agents are both called nodes, and are identified by an index. Every fault is written
// to the test's log, which go test prints if the test fails. Misuse, such as an invalid index,
// fails the test with [testing.TB.Fatalf].
//
// The guide is docs/testing.md.
package coordtest
