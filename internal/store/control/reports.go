package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

const maxReportBytes = 64 << 10

// sender identifies the connection that a health report came from. The zero value is a process
// that members trust: a member itself, or an agent on a port without authentication.
//
// Digest identities are excluded. Any client can invent one, and the ACL of a report is public.
type sender struct {
	subject string // subject of the sender's certificate or token
	address string // IP address; empty if the sender connects through a relay
}

func (s *sender) add(id tiers.Identity) {
	switch {
	case id.Scheme == "x509" && s.subject == "":
		s.subject = id.ID
	case id.Scheme == "ip" && s.address == "":
		s.address, _, _ = strings.Cut(id.ID, "%") // ACLs cannot name an IPv6 zone
	}
}

func senderOf(caller []tiers.Identity) (s sender) {
	for _, id := range caller {
		s.add(id)
	}
	return s
}

// ownerOf returns the client that created a rollout health report, as recorded in the report's ACL.
func ownerOf(report *Znode) (s sender) {
	for _, entry := range report.ACL.Entries {
		s.add(entry.Who)
	}
	return s
}

// reportACL returns the ACL for a new rollout health report: the open ACL, followed by entries that
// identify the sender s.
func (s sender) reportACL() []tiers.ACL {
	acl := slices.Clone(tiers.OpenACL)
	for _, id := range []tiers.Identity{
		{Scheme: "x509", ID: s.subject}, {Scheme: "ip", ID: s.address},
	} {
		if id.ID != "" {
			acl = append(acl, tiers.ACL{Perms: tiers.PermWrite, Who: id})
		}
	}
	return acl
}

// is reports whether s and other identify the same client. Authenticated clients are compared by
// subject only, because their address may change.
func (s sender) is(other sender) bool {
	return s == other || s.subject != "" && s.subject == other.subject
}

// sharesHost reports whether the client s may send rollout health reports under a host name that
// another client, owner, has claimed. Applications on one machine share a host name but can have
// different certificates.
func (s sender) sharesHost(owner sender) bool {
	return s.is(owner) || s.subject != "" && s.address != "" && s.address == owner.address
}

// RecordSender returns a copy of the ops of txn in which the ACL of each new rollout health report
// identifies the client that sent it. Authorize requires this, so that only that client can update
// the report. txn is not modified.
func RecordSender(txn *tiers.Txn) []tiers.Op {
	ops := slices.Clone(txn.Ops)
	for i := range ops {
		rest, ok := strings.CutPrefix(ops[i].Path, reportsPath+"/")
		if ok && strings.Contains(rest, "/") && createsOpen(&ops[i]) {
			ops[i].ACL = senderOf(txn.Caller).reportACL()
		}
	}
	return ops
}

// authorizeReport authorizes changes to the health report reports/RELEASE/HOST[,MARK]. Only the
// original sender may update a report. Only the rollout controller deletes reports, because a
// deletion could conceal a failed canary.
func (r *request) authorizeReport(op *tiers.Op, release, name string) error {
	from := senderOf(r.caller)
	previous, exists := r.state.Lookup(op.Path)
	switch {
	case op.Kind == tiers.OpDelete, tiers.IsAnyone(r.caller), r.repeated("report", op.Path):
		return errOperatorOnly
	case len(op.Data) > maxReportBytes:
		return fmt.Errorf("the rollout health report exceeds %d bytes", maxReportBytes)
	case op.Kind == tiers.OpSetData:
		if !exists || !from.is(ownerOf(&previous)) {
			return errors.New("cannot overwrite a rollout health report that another client created")
		}
	case !slices.Equal(op.ACL, from.reportACL()):
		return errors.New("a health report must be created with the open ACL")
	case from != sender{}:
		if err := r.requireReporter(from, release); err != nil {
			return err
		}
		if err := r.requireHost(from, release, name); err != nil {
			return err
		}
	}
	return r.requireUsedValues(release, previous.Data, op.Data)
}

// requireReporter checks that a client may send health reports for a configuration rollout. An
// authenticated client must be able to read one of the rollout's values, and any other client must
// be able to write all of them.
func (r *request) requireReporter(from sender, release string) error {
	if from.subject == "" {
		// Health reports can complete or roll back the rollout, so an unauthenticated sender needs
		// the same permissions as the rollout's author.
		return r.requireRollout(release)
	}
	if r.repeated("reporter", release) {
		return nil
	}
	rec := r.loadRecord(rolloutsPath, release)
	if rec == nil {
		return errMalformed
	}
	if !slices.ContainsFunc(rec.Changes, func(c change) bool { return r.mayRead(release, c) }) {
		return fmt.Errorf("reporting health for staged release %s requires read permission on one of its values", release)
	}
	return nil
}

// mayRead reports whether the caller can read a value that the named rollout changes. For a missing
// znode, the caller must be able to read its nearest ancestor or the staged value.
func (r *request) mayRead(release string, c change) bool {
	found, z := r.nearest(c.Path)
	switch {
	case z.ACL.Allows(tiers.PermRead, r.caller):
		return true
	case found == c.Path:
		return false
	case !r.state.GuardsCreations():
		return true
	}
	staged, exists := r.state.Lookup(stagedPath + "/" + release + "/" + url.PathEscape(c.Path))
	return exists && staged.ACL.Allows(tiers.PermRead, r.caller)
}

// requireHost checks that no other client already reports rollout health under the same host name.
// A client claims a host name by creating the report named HOST, which must precede its reports
// named "HOST,MARK".
func (r *request) requireHost(from sender, release, name string) error {
	host, _, _ := strings.Cut(name, ",")
	path := reportsPath + "/" + release + "/" + host
	switch claim, claimed := r.state.Lookup(path); {
	case claimed && !from.sharesHost(ownerOf(&claim)) && !isUnowned(&claim):
		return fmt.Errorf("another client already reports rollout health as host %s: set a distinct STRATA_HOST", host)
	case !claimed && !r.isNew(path):
		// The report that claims the host name may have been lost in a failover. Return a retryable
		// error, so that the client sends that report and this one again.
		return fmt.Errorf("%w: host %s has not registered for staged release %s yet",
			tiers.ErrUnavailable, host, release)
	}
	return nil
}

// isUnowned reports whether a health report was created by Strata 0.2.0, which did not record the
// sender. Such a report does not reserve its host name, so that the host can keep reporting after
// an upgrade.
func isUnowned(claim *Znode) bool {
	var report struct {
		Heartbeats bool `json:"heartbeats"`
	}
	return ownerOf(claim) == sender{} && json.Unmarshal(claim.Data, &report) == nil &&
		!report.Heartbeats
}

// requireUsedValues checks that the caller may read each rolled-out value that its heartbeat report
// claims to be using. Heartbeats are frequent, so the check runs only when that list of values
// changes.
func (r *request) requireUsedValues(release string, previous, next []byte) error {
	used := parseUsedValues(next)
	if len(used) == 0 || slices.Equal(used, parseUsedValues(previous)) {
		return nil
	}
	rec := r.loadRecord(rolloutsPath, release)
	if rec == nil {
		return errMalformed
	}
	slices.Sort(used)
	for _, i := range slices.Compact(used) {
		if i >= 0 && i < int64(len(rec.Changes)) && !r.mayRead(release, rec.Changes[i]) {
			return fmt.Errorf("read permission on %s is required", rec.Changes[i].Path)
		}
	}
	return nil
}

// parseUsedValues returns the rolled-out values that a host's heartbeat report claims to be using,
// as indexes into the rollout's changes. It returns none for other kinds of reports and for
// malformed ones.
func parseUsedValues(data []byte) []int64 {
	var heartbeat struct {
		Uses []int64 `json:"uses"`
	}
	if json.Unmarshal(data, &heartbeat) != nil {
		return nil
	}
	return heartbeat.Uses
}
