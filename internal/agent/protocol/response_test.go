package protocol

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// In these values, the fields of a record differ from each other, so a change of their order shows.
var (
	goldenStat = tiers.Stat{
		Czxid: 1, Mzxid: 2, Pzxid: 3, Ctime: 4, Mtime: 5, Version: 6, Cversion: 7, Aversion: 8,
		EphemeralOwner: 9, DataLength: 10, NumChildren: 11,
	}
	goldenACL = []tiers.ACL{{Perms: tiers.PermAdmin, Who: tiers.Identity{Scheme: "ip", ID: "::1"}}}

	goldenReceipt = tiers.Receipt{
		Zxid: 12, Seq: 13, Decided: 14, Write: tiers.WriteID{Member: 15, Incarnation: 16, Number: 17},
		Results: []tiers.Result{
			{Path: "/a", Stat: goldenStat, Data: new([]byte("got")), Queue: &[]string{"next"}},
			{Data: new([]byte(nil))},
			{Err: tiers.ErrNoNode},
		},
		View: tiers.View{
			Zxid: 18, Staleness: 19, Data: []byte("data"), Children: []string{"child"}, Count: 20,
			Armed: true, MarksTTLs: true, ACL: goldenACL, Stat: goldenStat, Seq: 21,
			History: []tiers.Revision{{
				Number: 22, Zxid: 23, Time: time.UnixMilli(24), Who: []tiers.Identity{goldenACL[0].Who},
				Member: "member", Note: "note", Size: 25, Deleted: true,
			}},
			Losses: []tiers.Loss{{Name: "lost", Time: time.UnixMilli(26), Data: []byte("was"), Siblings: 27}},
			Parts: []tiers.PartResult{
				{View: tiers.View{
					Zxid: 28, Seq: 29, Data: []byte("part"), Children: []string{"name"}, Stat: goldenStat,
					HasTTL: true, ACL: goldenACL,
				}},
				{Err: tiers.ErrNoAuth},
			},
		},
	}
	goldenChanges = []tiers.Change{
		{Path: "/a", Stat: goldenStat, Data: []byte("a"), ACL: goldenACL},
		{Path: "/open", ACL: tiers.OpenACL},
		{Path: "/deleted", Deleted: true},
	}
)

// Agents and members of other releases read these encodings.
const (
	goldenResponse = "" +
		"99989104b676657273696f6e20646f6573206e6f74206d61746368a0a000c0c0930000000c930f10119e1213" +
		"c4046461746191a56368696c6414919310a26970a33a3a319b0102030405060708090a0bc391981617189192" +
		"a26970a33a3a31a66d656d626572a46e6f746519c392c39194a46c6f73741ac4037761731b15929898c0a0a0" +
		"a000c0c0930000001c1dc4047061727491a46e616d659b0102030405060708090a0bc3919310a26970a33a3a" +
		"3198989105bb63616c6c6572206c61636b7320746865207065726d697373696f6ea0a000c0c0930000000000" +
		"c0c09b0000000000000000000000c2c0c3c29396a22f619b0102030405060708090a0b98c0a0a0a000c0c093" +
		"000000c3c403676f7491a46e65787496a09b000000000000000000000098c0a0a0a000c0c093000000c3c0c0" +
		"96a09b0000000000000000000000989101b47a6e6f646520646f6573206e6f74206578697374a0a000c0c093" +
		"000000c2c0c093c31e020d1f0e"
	goldenBatch = "" +
		"9a9101c29395a22f61c29b0102030405060708090a0bc40161919310a26970a33a3a3195a52f6f70656ec29b" +
		"0000000000000000000000c0c095a82f64656c65746564c39b0000000000000000000000c0c0c3c402617402" +
		"c2030405"
)

func goldenBatchValue() *tiers.Batch {
	return &tiers.Batch{
		Renewed: []uint32{1}, Changes: goldenChanges, Complete: true, At: []byte("at"), Sum: 2,
		Progress: tiers.Progress{Zxid: 3, MemberSeq: 4, Instance: 5},
	}
}

func TestResultsKeepTheirWireFormat(t *testing.T) {
	sent := EncodeResponse(&goldenReceipt, tiers.ErrBadVersion)
	sent.Safe, sent.Held = LeaseReport{Owns: true, For: 30, Certainty: CertaintyUnknown}, 31
	body, err := wire.Append(nil, &sent)
	if got := hex.EncodeToString(body); err != nil || got != goldenResponse {
		t.Errorf("encoded response = %s, %v; want %s", got, err, goldenResponse)
	}
	if got := transmit(t, &sent); !reflect.DeepEqual(got, &sent) {
		t.Errorf("decoded response = %+v, want %+v", got, &sent)
	}
}

func TestPagesSurviveTransmission(t *testing.T) {
	for _, page := range []*tiers.Page{{}, {Next: "c", Entries: []tiers.Entry{
		{Path: "/a", Data: []byte("a"), Stat: goldenStat, ACL: goldenACL},
		{Path: "/b", Denied: true, Unlisted: true},
	}}} {
		if got := transmit(t, &Response{View: tiers.View{Page: page}}).View.Page; !reflect.DeepEqual(got, page) {
			t.Errorf("decoded page = %+v, want %+v", got, page)
		}
	}
}

// The shortest commits and changes must not exceed the decoder's limit on expansion.
func TestLogPagesSurviveTransmission(t *testing.T) {
	const many = 200_000
	state := tiers.LoggedState{Exists: true, Data: []byte("a"), Stat: goldenStat}
	shortest := tiers.LoggedChange{Path: "/a", Old: tiers.LoggedState{Exists: true}}
	for name, page := range map[string]*tiers.LogPage{
		"empty": {},
		"all fields": {After: 9, Commits: []tiers.LoggedCommit{{Zxid: 8, Hidden: 2, Changes: []tiers.LoggedChange{
			{Path: "/a", New: state}, {Path: "/b", Old: state, New: tiers.LoggedState{Exists: true, Data: []byte{}}},
		}}}},
		"hidden commits": {Commits: slices.Repeat([]tiers.LoggedCommit{{Zxid: 1, Hidden: 1}}, many)},
		"one commit":     {Commits: []tiers.LoggedCommit{{Changes: slices.Repeat([]tiers.LoggedChange{shortest}, many)}}},
	} {
		if got := transmit(t, &Response{View: tiers.View{Changes: page}}).View; !reflect.DeepEqual(got, tiers.View{Changes: page}) {
			t.Errorf("%s: the decoded page differs", name)
		}
	}
}

// The shortest entries must not exceed the decoder's limit on expansion.
func TestFullPageOfShortPathsIsDecoded(t *testing.T) {
	page := &tiers.Page{Entries: make([]tiers.Entry, tiers.MaxPageEntries)}
	for i := range page.Entries {
		page.Entries[i].Path = "/a"
	}
	if got := transmit(t, &Response{View: tiers.View{Page: page}}).View.Page; !reflect.DeepEqual(got, page) {
		t.Error("the decoded page differs")
	}
}

func TestBatchesKeepTheirWireFormat(t *testing.T) {
	body := EncodeBatch(goldenBatchValue())
	if got := hex.EncodeToString(body); got != goldenBatch {
		t.Errorf("encoded batch = %s, want %s", got, goldenBatch)
	}
	var got Batch
	if err := wire.Unmarshal(body, &got); err != nil || !reflect.DeepEqual(got.Decode(), goldenBatchValue()) {
		t.Errorf("decoded batch = %+v, %v; want %+v", got.Decode(), err, goldenBatchValue())
	}
}

func TestUnknownLossesDifferFromNone(t *testing.T) {
	for _, losses := range [][]tiers.Loss{nil, {}} {
		got := transmit(t, &Response{View: tiers.View{Losses: losses}}).View.Losses
		if !reflect.DeepEqual(got, losses) {
			t.Errorf("decoded losses = %#v, want %#v", got, losses)
		}
	}
}
