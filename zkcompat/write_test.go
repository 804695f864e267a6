package zkcompat_test

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestCreateValidatesFlagsAndTTL(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	n := 0
	check := func(op jute.Opcode, flags int32, ttl int64, code jute.Code) {
		t.Helper()
		n++
		q := create("/m"+strconv.Itoa(n), "d")
		q.Op, q.Flags, q.TTL = op, flags, ttl
		r := c.do(q, code)
		if code != 0 {
			return
		}
		path := r.String()
		if op == jute.OpCreate {
			if r.Decoder.Len() != 0 {
				t.Errorf("create reply has %d bytes after the path, want 0", r.Decoder.Len())
			}
		} else if s := r.stat(); r.Err() != nil || s.DataLength != 1 || s.Czxid != r.Zxid {
			t.Errorf("%v reply: decode error %v, stat %+v; want data length 1 and the reply's zxid",
				op, r.Err(), s)
		}
		s := c.do(exists(path, false), jute.CodeOK).stat()
		if ephemeral := op != jute.OpCreateContainer &&
			(flags == 1 || flags == 3); (s.EphemeralOwner == c.SessionID) != ephemeral ||
			!ephemeral && s.EphemeralOwner != 0 {
			t.Errorf("%v with flags %d: owner = %x, want ephemeral = %t", op, flags,
				s.EphemeralOwner, ephemeral)
		}
		if sequential := flags == 2 || flags == 3 || flags == 6; sequential != (len(path) > 10) {
			t.Errorf("%v with flags %d created %s, want sequential = %t", op, flags, path, sequential)
		}
	}
	for _, op := range []jute.Opcode{jute.OpCreate, jute.OpCreate2} {
		for flags := int32(0); flags <= 4; flags++ {
			check(op, flags, 0, 0)
		}
		for _, flags := range []int32{-1, 5, 6, 7, 1 << 30} {
			check(op, flags, 0, jute.CodeBadArguments)
		}
	}
	for flags := int32(0); flags <= 4; flags++ {
		check(jute.OpCreateContainer, flags, 0, 0)
	}
	check(jute.OpCreateContainer, 7, 0, jute.CodeBadArguments)
	check(jute.OpCreateContainer, 5, 0, jute.CodeBadArguments)
	for _, ttl := range []int64{1, 1<<40 - 1} {
		check(jute.OpCreateTTL, 5, ttl, 0)
		check(jute.OpCreateTTL, 6, ttl, 0)
	}
	for _, ttl := range []int64{0, -1, 1 << 40, 1<<63 - 1} {
		check(jute.OpCreateTTL, 5, ttl, jute.CodeBadArguments)
	}
	for flags := int32(0); flags <= 4; flags++ {
		check(jute.OpCreateTTL, flags, -1, jute.CodeBadArguments)
		check(jute.OpCreateTTL, flags, 0, jute.CodeBadArguments)
		check(jute.OpCreateTTL, flags, 1000, jute.CodeBadArguments)
	}
	c.expectReply(c.send(jute.OpDeleteContainer, jute.AppendString(nil, "/x")), jute.CodeBadArguments)
	c.expectReply(c.send(jute.OpReconfig, (&jute.ReconfigRequest{}).Append(nil)), jute.CodeReconfigDisabled)
}

func TestNullAndEmptyDataStayDistinct(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	for i, data := range [][]byte{nil, {}, []byte("x")} {
		q := create("/"+string(rune('a'+i)), "")
		q.Data = data
		c.do(q, jute.CodeOK)
		r := c.do(get(q.Path, false), jute.CodeOK)
		if got := r.Buffer(); !bytes.Equal(got, data) || (got == nil) != (data == nil) {
			t.Errorf("getData = %#v, want %#v", got, data)
		}
		if s := r.stat(); s.DataLength != int32(len(data)) || s.NumChildren != 0 || r.Decoder.Len() != 0 {
			t.Errorf("stat = %+v, want data length %d and no children", s, len(data))
		}
	}
}

func TestInvalidWritesReturnZooKeeperCodes(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(create("/a/b", ""), jute.CodeOK)
	e := create("/e", "")
	e.Flags = 1
	c.do(e, jute.CodeOK)
	wrongVersion := func(q jute.NodeOp) jute.NodeOp {
		q.Version = 9
		return q
	}
	noACL, nullACL, nullScheme := create("/x", ""), create("/x", ""), create("/x", "")
	noACL.ACL, nullACL.ACL = []jute.ACL{}, nil
	nullScheme.ACL = []jute.ACL{{Perms: 31, ID: "x"}}
	for _, x := range []struct {
		q    jute.NodeOp
		code jute.Code
	}{
		{create("/a", ""), jute.CodeNodeExists},
		{create("/", ""), jute.CodeNodeExists},
		{create("/no/x", ""), jute.CodeNoNode},
		{create("/a/", ""), jute.CodeBadArguments},
		{create("", ""), jute.CodeBadArguments},
		{create("/emoji-\U0001F600", ""), jute.CodeBadArguments},
		{create("/bad-utf8-\xff", ""), jute.CodeBadArguments},
		{create("/e/x", ""), jute.CodeNoChildrenForEphemerals},
		{noACL, jute.CodeInvalidACL}, {nullACL, jute.CodeInvalidACL}, {nullScheme, jute.CodeInvalidACL},
		{wrongVersion(remove("/a")), jute.CodeBadVersion},
		{remove("/a"), jute.CodeNotEmpty},
		{remove("/zookeeper"), jute.CodeBadArguments},
		{wrongVersion(set("/a", "")), jute.CodeBadVersion},
		{set("/no", ""), jute.CodeNoNode},
	} {
		if r := c.recvFor(c.sendOp(x.q)); r.Code != x.code {
			t.Errorf("%v %q: code %d, want %d", x.q.Op, x.q.Path, r.Code, x.code)
		}
	}
}

func TestHardQuotaRejectsWritesAndTracksUsage(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{EnforceQuota: true})
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier, tier).connect()
	c.do(create("/q", "12"), jute.CodeOK)
	c.do(create("/zookeeper/quota/q", ""), jute.CodeOK)
	c.do(create("/zookeeper/quota/q/zookeeper_limits",
		"count=-1,bytes=-1=;byteHardLimit=3;countHardLimit=2"), jute.CodeOK)
	c.do(create("/zookeeper/quota/q/zookeeper_stats", "count=0,bytes=0"), jute.CodeOK)
	stats := func(want string) {
		t.Helper()
		r := c.do(get("/zookeeper/quota/q/zookeeper_stats", true), jute.CodeOK)
		if got := string(r.Buffer()); got != want {
			t.Errorf("quota usage = %q, want %q", got, want)
		}
		if s := r.stat(); s.Version != 0 || s.Mzxid != s.Czxid || int(s.DataLength) != len(want) {
			t.Errorf("stat of the usage znode = %+v, want it unmodified with data length %d", s, len(want))
		}
	}
	stats("count=1,bytes=2")
	c.do(set("/q", "1234"), jute.CodeQuotaExceeded)
	c.do(create("/q/a", "12"), jute.CodeQuotaExceeded)
	c.do(create("/q/a", "1"), jute.CodeOK)
	c.do(create("/q/b", ""), jute.CodeQuotaExceeded)
	c.do(set("/q", "1"), jute.CodeOK)
	q := []jute.NodeOp{set("/q", "2"), set("/q/a", "123")}
	r := c.expectReply(c.send(jute.OpMulti, jute.AppendMulti(nil, q)), jute.CodeOK)
	for _, want := range []jute.Code{0, jute.CodeQuotaExceeded} {
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil || h.Op != jute.OpError || jute.Code(r.Int()) != want {
			t.Errorf("multi part = %+v, %v; want error code %v", h, err, want)
		}
	}
	stats("count=2,bytes=2")
	c.do(remove("/q/a"), jute.CodeOK)
	stats("count=1,bytes=1")
}
