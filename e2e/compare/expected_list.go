package compare

// Quotations from the manual that several expectations share.
const (
	docsKinds      = "Several watch types can coexist on one path"
	docsPaths      = "The empty path is the root in all reads and watches"
	docsRecord     = "An error response ends after the error code"
	docsFlags      = "createContainer with any flags from 0 to 4 creates a container"
	docsTTL        = "createTTL with flags other than the two TTL modes is rejected with -8"
	docsParts      = "In a multi, create2 and createContainer return type 15, the path and a Stat"
	docsExists     = "the caller needs READ permission on an existing znode"
	docsSilent     = "A watch on a znode that the client may not read is set, but delivers no events while access is denied"
	docsAfterClose = "Requests that follow a closeSession or an unknown opcode are neither executed nor answered"
	docsServers    = "createSession and deleteContainer are rejected"
	docsQuotas     = "Quota checks include the earlier operations of a multi"
)

// Expected lists the intended differences.
var Expected = []Expectation{
	{Story: "*", At: "* event.zxid", Real: "-1", Ours: "z*",
		Why:  "events carry their zxid from 3.9 on",
		Docs: "a watch event carries the zxid of its change"},

	{Story: "what each right allows *", At: "6 A reply.err", Real: "0", Ours: "-102",
		Why: "exists needs READ from 3.9.2 on", Docs: docsExists},
	{Story: "events are held against the ACL", At: "4 B reply.err", Real: "0", Ours: "-102",
		Why: "exists needs READ from 3.9.2 on", Docs: docsExists},
	{Story: "without READ", At: "5 B frames", Real: "event(*), event(*), event(*), reply(*)",
		Ours: "reply(*)", Why: "setWatches sends no events for unreadable znodes", Docs: docsSilent},

	{Story: "after closeSession nothing is done", At: "5 A frames",
		Real: "reply(*), reply(*), reply(err=-112*", Ours: "reply(*), reply(*), closed(*",
		Maybe: true, Ends: true, Why: "ZooKeeper may respond with -112 before it disconnects",
		Docs: docsAfterClose},
	{Story: "after closeSession nothing is done", At: "5 A frames",
		Real: "reply(*), reply(*), reply(err=-12 *", Ours: "reply(*), reply(*), closed(*",
		Maybe: true, Ends: true, Why: "ZooKeeper may respond with -12 before it disconnects",
		Docs: docsAfterClose},
	{Story: "unknown in a pipeline", At: "*", Real: "*", Ours: "*", Maybe: true,
		Why: "ZooKeeper may execute later requests before it disconnects", Docs: docsAfterClose},
	{Story: "opcodes between servers -10", At: "2 A frames", Real: "stray(*", Ours: "reply(err=-5*",
		Ends: true, Why: "ZooKeeper opens a session in the middle of another", Docs: docsServers},

	{Story: "*", At: "* reply.fields", Real: "reply(err=-5 * rest=*)", Ours: "reply(err=-5 *)",
		Why: "ZooKeeper appends an empty result to the error of a multi", Docs: docsRecord},

	{Story: "everything in one", At: "1 A reply.1.type", Real: "1", Ours: "15",
		Why: "the C client cannot parse ZooKeeper's response", Docs: docsParts},
	{Story: "creates that fail create2", At: "13 A reply.1.type", Real: "1", Ours: "15",
		Why: "the C client cannot parse ZooKeeper's response", Docs: docsParts},
	{Story: "creates that fail createContainer", At: "13 A reply.1.type", Real: "1", Ours: "15",
		Ends: true, Why: "ZooKeeper creates an ephemeral znode", Docs: docsParts},
	{Story: "creates that fail createTTL", At: "13 A reply.0.type", Real: "5", Ours: "-1",
		Ends: true, Why: "ZooKeeper ignores the TTL", Docs: docsTTL},
	{Story: "kinds and flags create2 *", At: "1 A reply.0.type", Real: "1", Ours: "15",
		Why: "the C client cannot parse ZooKeeper's response", Docs: docsParts},
	{Story: "kinds and flags createContainer *", At: "1 A reply.0.type", Real: "1", Ours: "15",
		Ends: true, Why: "ZooKeeper uses only the flags", Docs: docsParts},
	{Story: "kinds and flags createTTL *", At: "1 A reply.0.type", Real: "1*", Ours: "-1",
		Ends: true, Why: "ZooKeeper uses only the flags", Docs: docsTTL},
	{Story: "kinds and flags create 4", At: "1 A reply.0.type", Real: "15", Ours: "1",
		Why: "ZooKeeper uses only the flags", Docs: docsFlags},
	{Story: "kinds and flags create*", At: "1 A reply.err", Real: "-5", Ours: "0",
		Why:  "ZooKeeper detects a TTL mode without a TTL too late",
		Docs: "In a multi, flags that do not match the opcode fail that operation with -8"},

	{Story: "hard limit of znodes", At: "17 A reply.0.type", Real: "-1", Ours: "2", Ends: true,
		Why: "ZooKeeper checks each operation against the usage before the multi", Docs: docsQuotas},
	{Story: "less of too much", At: "8 A reply.err", Real: "-125", Ours: "0", Ends: true,
		Why:  "ZooKeeper rejects a reduction that still exceeds the quota",
		Docs: "A write that reduces quota usage is never rejected"},
	{Story: "odd texts *", At: "4 A reply.err", Real: "-5", Ours: "0", Ends: true,
		Why:  "ZooKeeper fails writes below limits that it cannot parse",
		Docs: "Quota limits that cannot be parsed are ignored"},

	{Story: "both modes", At: "3 B frames", Real: "event(*type=1*)",
		Ours: "event(*type=1*), event(*type=4*)", Why: "watch types overwrite each other up to 3.8",
		Docs: docsKinds},
	{Story: "both modes", At: "6 B frames", Real: "event(*type=2*)",
		Ours: "event(*type=2*), event(*type=4*)", Why: "watch types overwrite each other up to 3.8",
		Docs: docsKinds},
	{Story: "persistent and one shot", At: "4 B frames", Real: "nothing", Ours: "event(*type=3*)",
		Why: "watch types overwrite each other up to 3.8", Docs: docsKinds},
	{Story: "persistent and one shot", At: "6 B frames", Real: "nothing", Ours: "event(*type=1*)",
		Why: "watch types overwrite each other up to 3.8", Docs: docsKinds},
	{Story: "remove * addWatch", At: "3 B reply.err", Real: "0", Ours: "-121", Ends: true,
		Why: "types 1 and 2 find persistent watches up to 3.8", Docs: docsKinds},
	{Story: "remove recursive *", At: "2 B reply.err", Real: "0", Ours: "-121", Ends: true,
		Why: "types 1 and 2 find persistent watches up to 3.8", Docs: docsKinds},
	{Story: "remove 4 *", At: "* B reply.err", Real: "-5", Ours: "-121",
		Why: "type 4 is unknown up to 3.8", Docs: docsKinds},
	{Story: "remove 5 *", At: "* B reply.err", Real: "-5", Ours: "-121",
		Why: "type 5 is unknown up to 3.8", Docs: docsKinds},
	{Story: "remove 4 addWatch", At: "3 B reply.err", Real: "-5", Ours: "0", Ends: true,
		Why: "type 4 is unknown up to 3.8", Docs: docsKinds},
	{Story: "remove recursive 4", At: "* B reply.err", Real: "-5", Ours: "-121",
		Why: "type 4 is unknown up to 3.8", Docs: docsKinds},
	{Story: "remove recursive 5", At: "2 B reply.err", Real: "-5", Ours: "0", Ends: true,
		Why: "type 5 is unknown up to 3.8", Docs: docsKinds},

	{Story: "the watches of others", At: "* A reply.err", Real: "0", Ours: "-121",
		Why:  "ZooKeeper also finds the watches of other clients",
		Docs: "checkWatches finds only the client's own watches"},
	{Story: "a check that holds", At: "1 A frames", Real: "connect(*), unanswered(op=check)",
		Ours: "connect(*), reply(err=0*)", Why: "ZooKeeper cannot encode its response",
		Docs: "A check outside a multi is answered"},

	{Story: "odd addWatch", At: "1 A reply.err", Real: "0", Ours: "-5",
		Why: "the watch has a null path", Docs: docsPaths},
	{Story: "odd removes removeWatches", At: "4 A reply.err", Real: "-121", Ours: "-5",
		Why: "the watch has a null path", Docs: docsPaths},
	{Story: "odd removes checkWatches", At: "7 A reply.err", Real: "-5", Ours: "-121",
		Why: "there is no such watch", Docs: docsPaths},
	{Story: "empty path is the root", At: "* A reply.err", Real: "-121", Ours: "0",
		Why: "ZooKeeper reads the root but watches something else", Docs: docsPaths},
	{Story: "not absolute \"\"", At: "13 A reply.count", Real: "*", Ours: "*",
		Why: "ZooKeeper counts the root as its own descendant", Docs: docsPaths},

	{Story: "words hash", At: "3 W text.fields", Real: "text(0=ZXID: DIGEST*)", Ours: "text()",
		Maybe: true, Why: "ZooKeeper lists a digest for every 128th transaction",
		Docs: "The four-letter command `hash` returns an empty response"},

	{Story: "words *", At: "* W text.*", Real: "Mode: standalone", Ours: "Mode: observer",
		Agent: true, Why: "an agent serves clients without voting, like an observer"},
	{Story: "words dump", At: "* W text.*", Real: "*", Ours: "*", Agent: true, Maybe: true,
		Why: "an agent lists only its connected clients, and ZooKeeper also lists sessions that earlier stories abandoned"},
	{Story: "from the future", At: "1 A frames", Real: "closed()", Ours: "connect(*", Agent: true,
		Why: "an agent opens a new session for a client whose zxid is from a cluster that was rebuilt"},
	{Story: "reconfig", At: "* A reply.err", Real: "-6", Ours: "-123", Agent: true,
		Why: "only members accept reconfig"},

	{Story: "*zookeeper*", At: "*", Real: "*", Ours: "*", Cluster: true,
		Why: "a standalone ZooKeeper has no configuration"},
	{Story: "words *", At: "*", Real: "*", Ours: "*", Cluster: true,
		Why: "a leader reports other fields than a standalone server"},
	{Story: "taking over", At: "* B frames", Real: "*", Ours: "*", Cluster: true,
		Why: "the previous member is notified asynchronously"},
	{Story: "reconfig", At: "* A reply.err", Real: "-6", Ours: "*", Cluster: true,
		Why: "a standalone ZooKeeper can't be reconfigured"},
}
