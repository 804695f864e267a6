// Package compare runs the same request scripts, called stories, against ZooKeeper and Strata, and
// reports every field in which the responses differ.
//
// Each line of a story (stories/*.txt) is one action of one connection. A [Player] runs it over TCP
// and records the responses, events and disconnects of every connection. [Compare] lists the
// differences between two such transcripts. Zxids, times and session IDs cannot be equal, so it
// compares only their relations. [Expected] lists the intended differences with their reasons.
//
// Each story runs concurrently against ZooKeeper, a member and an agent. The agent has its own
// cluster. With several members, agents are used only if -compare.agents is set.
//
// The tests that need ZooKeeper (the Debian package zookeeper) have the build tag foreign:
//
//	go test -tags foreign ./e2e/compare
//	go test -tags foreign ./e2e/compare -run 'TestScriptedRequestsMatchZooKeeper/sequence'
//	go test -tags foreign ./e2e/compare -run TestRandomRequestsMatchZooKeeper -compare.seed 7 -compare.stories 100
//	go test -tags foreign ./e2e/compare -compare.members 3 -compare.agents
//	go test -tags foreign ./e2e/compare -compare.route readonly
//
// # Story syntax
//
//	== name | x=a b | y=1 2   starts one story for each combination of the lists; {x} and {y} are
//	                          replaced, and values that the name lacks are appended to it
//	A create $/a data="x"     connection A, opened on first use, sends a create; $ is the root znode
//	A& set $/a data=y         is sent in one write with the next line
//	# comment
//
// After each line without &, every connection sends a probe request and records all frames up to
// its response. Words are separated by spaces. A word, or the value after its =, may be quoted as
// in Go. ~ is null. The requests are:
//
//	create, create2, createContainer, createTTL PATH [data= acl= flags= ttl=]
//	delete, check PATH [v=]
//	exists, get, ls, ls2 PATH [w]
//	set PATH [data= v=]
//	setACL PATH [acl= v=]
//	getACL, count, sync PATH
//	ephemerals PREFIX
//	multi, multiRead [OP ... ; OP ...]
//	addWatch PATH [mode=]
//	checkWatches, removeWatches PATH [type=]
//	setWatches, setWatches2 [since= data= exist= child= persistent= recursive=]   comma-separated
//	auth [scheme= auth= type=]
//	sasl [token=]
//	reconfig [join= leave= members= from=]
//	whoami, ping, close
//	op NUMBER [HEX]   any opcode, with any record
//
// An ACL is PERMS:SCHEME:ID,... or ~ or none. Every request accepts xid=, cut= (number of bytes to
// truncate), pad= (hex bytes to append), and @NAME, which saves the zxid of the response for
// since=@NAME and zxid=@NAME. The other actions are:
//
//	connect [timeout= len=44 as=CONN pass= passlen= zxid= version= ro]   as= resumes CONN's session
//	send HEX                         sends raw bytes without waiting
//	listen                           waits for the next unsolicited frame
//	drop                             closes the connection
//	word WORD [split half newline]   sends a four-letter word on a new connection
package compare
