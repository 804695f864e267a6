package zkcompat

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/jute"
)

// protocolVersion is the ZooKeeper version that the server reports and emulates. Clients use it to
// decide which features are available.
const protocolVersion = "3.9.3"

const notServing = "This ZooKeeper instance is not currently serving requests\n"

// words maps ZooKeeper's four-letter words to their implementations. Monitoring tools parse the
// output, so its format must match ZooKeeper's exactly.
var words = map[string]func(*console, *conn) string{
	"ruok": func(*console, *conn) string { return "imok" },
	"isro": (*console).isro,
	"srvr": serving((*console).srvr),
	"stat": serving((*console).stat),
	"mntr": serving((*console).mntr),
	"conf": serving((*console).conf),
	"cons": serving((*console).cons),
	"wchs": serving((*console).wchs),
	"wchc": serving((*console).wchc),
	"wchp": serving((*console).wchp),
	"dump": serving((*console).dump),
	"dirs": serving((*console).dirs),
	// The four-letter word "hash" returns nothing, because Strata does not compute ZooKeeper's tree
	// digest.
	"hash": serving(func(*console, *conn) string { return "" }),
	"envi": (*console).envi,
	"srst": (*console).srst,
	"crst": (*console).crst,
	"gtmk": (*console).traceMask,
	"stmk": (*console).setTraceMask,
}

// telnetInterrupt is what telnet sends for Ctrl-C. ZooKeeper treats it as a word that ends the
// connection.
const telnetInterrupt = "\xff\xf4\xff\xfd"

// WordNames returns the names of all supported four-letter words, sorted.
func WordNames() []string { return slices.Sorted(maps.Keys(words)) }

// defaultWords returns the four-letter words that are enabled by default. Words need no credential,
// so these change nothing, and list neither paths nor session IDs.
func defaultWords() []string {
	return []string{
		"conf", "dirs", "envi", "gtmk", "hash", "isro", "mntr", "ruok", "srvr", "stat", "wchs",
	}
}

// CheckWords returns an error if any of the names is neither a supported four-letter word nor "*".
func CheckWords(names []string) error {
	for _, w := range names {
		if words[w] == nil && w != "*" {
			return fmt.Errorf("%q is not a ZooKeeper four-letter command: want %s, or * for all", w,
				strings.Join(WordNames(), ", "))
		}
	}
	return nil
}

// console implements the four-letter words and the commands of ZooKeeper's AdminServer.
type console struct {
	srv   *Server      // constant
	trace atomic.Int64 // the trace mask; see defaultTraceMask
}

func (o *console) init(s *Server) {
	o.srv = s
	o.trace.Store(defaultTraceMask)
}

// word returns the response to the four-letter word w. ok is false if w is not a known word, in
// which case its bytes are the length prefix of a frame.
func (o *console) word(w string, inSession *conn) (answer []byte, ok bool) {
	f := words[w]
	switch {
	case w == telnetInterrupt:
		return nil, true
	case f == nil:
		return nil, false
	case w != "srvr" && !slices.Contains(o.srv.cfg.FourLetterWords, w) &&
		!slices.Contains(o.srv.cfg.FourLetterWords, "*"):
		return []byte(w + " is not executed because it is not in the whitelist.\n"), true
	}
	return []byte(f(o, inSession)), true
}

func serving(f func(*console, *conn) string) func(*console, *conn) string {
	return func(o *console, c *conn) string {
		if o.srv.cfg.Ready() != nil {
			return notServing
		}
		return f(o, c)
	}
}

func (o *console) isro(*conn) string {
	if o.srv.cfg.Ready() != nil {
		return "null"
	}
	if o.srv.host.ReadOnly() || o.srv.host.Alone() {
		return "ro"
	}
	return "rw"
}

// defaultTraceMask is ZooKeeper's default trace mask. Tools can read and set the mask, but it has
// no effect.
const defaultTraceMask = 306

func (o *console) traceMask(*conn) string { return strconv.FormatInt(o.trace.Load(), 10) }

// setTraceMask implements "stmk". The new mask follows the word as a 64-bit integer.
func (o *console) setTraceMask(inSession *conn) string {
	var b [8]byte
	if _, err := io.ReadFull(inSession.stream.r, b[:]); err != nil {
		return ""
	}
	o.trace.Store(int64(binary.BigEndian.Uint64(b[:])))
	return o.traceMask(inSession)
}

// version returns the version string in the format that monitoring tools parse: the ZooKeeper
// version, a dash, the build, and the build date in ZooKeeper's older format, which all tools
// accept.
func (i *serverInfo) version() string {
	own := strings.Map(func(r rune) rune {
		if r == '.' || r == '-' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' ||
			'A' <= r && r <= 'Z' {
			return r
		}
		return '-'
	}, i.Version)
	return fmt.Sprintf("%s-strata-%s, built on %s", protocolVersion, own,
		i.Built.UTC().Format("01/02/2006 15:04 GMT"))
}

// heading returns the first lines of srvr and stat.
func (i *serverInfo) heading() string {
	h := "Zookeeper version: " + i.version() + "\n"
	if i.ReadOnly {
		h += "READ-ONLY mode; serving only read-only clients\n"
	}
	return h
}

func (o *console) srvr(*conn) string {
	i := o.srv.info()
	return i.heading() + o.summary(&i)
}

// summary returns the statistics lines that "srvr" and "stat" share.
func (o *console) summary(i *serverInfo) string {
	var b strings.Builder
	st := o.srv.Stats()
	fmt.Fprintf(&b, "Latency min/avg/max: %d/%s/%d\n", ms(st.MinLatency), decimal(st.AvgLatency),
		ms(st.MaxLatency))
	fmt.Fprintf(&b, "Received: %d\nSent: %d\nConnections: %d\nOutstanding: %d\n", st.Received,
		st.Sent, st.Connections, st.Outstanding)
	fmt.Fprintf(&b, "Zxid: 0x%x\nMode: %s\nNode count: %d\n", uint64(i.Zxid), i.mode(), i.Znodes)
	if i.Mode == "leader" && !i.ReadOnly {
		fmt.Fprintf(&b, "Proposal sizes last/min/max: %d/%d/%d\n", i.LastProposal, i.MinProposal,
			i.MaxProposal)
	}
	return b.String()
}

func (o *console) stat(inSession *conn) string {
	i := o.srv.info()
	var b strings.Builder
	b.WriteString(i.heading() + "Clients:\n")
	for _, c := range o.srv.clients.all() {
		b.WriteString(connectionLine(c, inSession, false))
	}
	return b.String() + "\n" + o.summary(&i)
}

func (o *console) cons(inSession *conn) string {
	var b strings.Builder
	for _, c := range o.srv.clients.all() {
		b.WriteString(connectionLine(c, inSession, true))
	}
	return b.String() + "\n"
}

// connectionLine formats one connection, in full for "cons" or briefly for "stat".
func connectionLine(c, inSession *conn, full bool) string {
	c.out.mu.Lock()
	f, queued := c.out.metrics, len(c.out.slots)
	c.out.mu.Unlock()
	interest := 1
	if c == inSession {
		interest = 0
	}
	var b strings.Builder
	fmt.Fprintf(&b, " /%s[%d](queued=%d,recved=%d,sent=%d", c.remoteAddr(), interest, queued,
		f.received, f.sent)
	if l := c.lease.Load(); l != nil && full {
		fmt.Fprintf(&b, ",sid=0x%x,lop=%s,est=%d,to=%d", uint64(l.ID), lastOp(&f),
			c.since.UnixMilli(), ms(l.Timeout))
		if f.lastXid >= 0 && f.lastOp != 0 {
			fmt.Fprintf(&b, ",lcxid=0x%x", f.lastXid)
		}
		fmt.Fprintf(&b, ",lzxid=0x%x,lresp=%d,llat=%d,minlat=%d,avglat=%d,maxlat=%d",
			uint64(f.lastZxid), f.lastReply, ms(f.latency.last), ms(f.latency.Min),
			ms(f.latency.Mean()), ms(f.latency.Max))
	}
	return b.String() + ")\n"
}

var opWords = map[jute.Opcode]string{
	jute.OpCreate:               "CREA",
	jute.OpCreate2:              "CREA",
	jute.OpCreateContainer:      "CREA",
	jute.OpCreateTTL:            "CREA",
	jute.OpDelete:               "DELE",
	jute.OpSetData:              "SETD",
	jute.OpSetACL:               "SETA",
	jute.OpExists:               "EXIS",
	jute.OpGetData:              "GETD",
	jute.OpGetACL:               "GETA",
	jute.OpGetChildren:          "GETC",
	jute.OpGetChildren2:         "GETC",
	jute.OpSync:                 "SYNC",
	jute.OpMulti:                "MULT",
	jute.OpMultiRead:            "MLTR",
	jute.OpSetWatches:           "SETW",
	jute.OpSetWatches2:          "STW2",
	jute.OpAddWatch:             "ADDW",
	jute.OpCheckWatches:         "CHKW",
	jute.OpRemoveWatches:        "REMW",
	jute.OpCheck:                "CHEC",
	jute.OpWhoAmI:               "HOMI",
	jute.OpGetEphemerals:        "GETE",
	jute.OpGetAllChildrenNumber: "GETACN",
	jute.OpCloseSession:         "CLOS",
}

func lastOp(f *metrics) string {
	if f.lastOp == 0 {
		return "SESS"
	}
	return cmp.Or(opWords[f.lastOp], "NA")
}

// conf implements the four-letter word "conf", which reports the settings and the cluster's
// members. Settings of ZooKeeper's server-to-server protocol, which Strata does not use, are
// reported as 0.
func (o *console) conf(*conn) string {
	i := o.srv.info()
	port, securePort := portOf(o.srv.cfg.Listen), -1
	if o.srv.cfg.TLS != nil {
		securePort = portOf(o.srv.cfg.TLS.Listen)
	}
	text := fmt.Sprintf("clientPort=%d\nsecureClientPort=%d\ndataDir=%s\ndataDirSize=%d\n"+
		"dataLogDir=%s\ndataLogSize=%d\ntickTime=%d\nmaxClientCnxns=%d\nminSessionTimeout=%d\n"+
		"maxSessionTimeout=%d\nclientPortListenBacklog=-1\nserverId=%d\n",
		port, securePort, i.DataDir, i.DataDirSize, i.DataDir, i.DataDirSize, ms(o.srv.cfg.Tick),
		o.srv.cfg.MaxPerAddress, ms(o.srv.cfg.MinTimeout), ms(o.srv.cfg.MaxTimeout), i.ID)
	if i.Membership == "" {
		return text + "\n"
	}
	var electionPort, quorumPort string
	peerType := 0
	for _, v := range parseServerLines(i.Membership) {
		if v.id == strconv.FormatInt(i.ID, 10) {
			quorumPort = v.peer[strings.LastIndexByte(v.peer, ':')+1:]
			electionPort = v.election[strings.LastIndexByte(v.election, ':')+1:]
		}
	}
	if i.Mode == "observer" {
		peerType = 1
	}
	return text + fmt.Sprintf("initLimit=0\nsyncLimit=0\nelectionAlg=3\nelectionPort=%s\n"+
		"quorumPort=%s\npeerType=%d\nmembership: \n%s",
		electionPort, quorumPort, peerType, i.Membership)
}

// portOf returns the listener's port; -1 if there is no listener.
func portOf(l net.Listener) int {
	if l == nil {
		return -1
	}
	if a, err := netip.ParseAddrPort(l.Addr().String()); err == nil {
		return int(a.Port())
	}
	return -1
}

func (o *console) dirs(*conn) string {
	i := o.srv.info()
	return fmt.Sprintf("datadir_size: %d\nlogdir_size: %d\n", i.DataDirSize, i.DataDirSize)
}

func (o *console) envi(*conn) string {
	var b strings.Builder
	b.WriteString("Environment:\n")
	for _, f := range o.environment() {
		fmt.Fprintf(&b, "%s=%v\n", f.Name, f.Value)
	}
	return b.String()
}

func (o *console) srst(*conn) string {
	o.srv.totals.reset()
	return "Server stats reset.\n"
}

func (o *console) crst(*conn) string {
	for _, c := range o.srv.clients.all() {
		c.out.mu.Lock()
		c.out.metrics = metrics{}
		c.out.mu.Unlock()
	}
	return "Connection stats reset.\n"
}
