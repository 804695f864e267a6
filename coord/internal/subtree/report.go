package subtree

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// These limits bound the size of a report.
const (
	maxListed    = 250  // znodes for each action
	maxACLs      = 100  // distinct ACLs
	maxTextRunes = 512  // a path or an identity
	maxACLBytes  = 1024 // an ACL, after which only the number of further entries follows
)

// reporter builds the result of a restore.
type reporter struct {
	api.SubtreeReport
	aclIndex map[string]int // positions in ACLs
}

func newReporter(a *Archive, options api.SubtreeOptions) *reporter {
	return &reporter{aclIndex: make(map[string]int),
		Path: a.prefix, DryRun: options.DryRun, Ephemeral: a.ephemerals,
		BackupZxid: a.summary.Zxid.String(), BackupTime: a.summary.Taken,
		Znodes: []api.SubtreeZnode{}, ACLs: []api.SubtreeACL{}}
}

// result returns the report, sorted by path. Batching adds the znodes in another order.
func (r *reporter) result() api.SubtreeReport {
	slices.SortFunc(r.Znodes, func(a, b api.SubtreeZnode) int { return cmp.Compare(a.Path, b.Path) })
	return r.SubtreeReport
}

func (r *reporter) add(c *change) {
	if c.action == "" {
		return
	}
	count := r.count(c.action)
	*count++
	if c.action == api.SubtreeUnchanged {
		return
	}
	z := api.SubtreeZnode{
		Path: clip(c.saved.Path), Action: c.action, Reason: c.reason, ACL: formatACL(c.saved.ACL),
	}
	if c.action == api.SubtreeCreate || c.action == api.SubtreeOverwrite && c.aclDiffers {
		r.addACL(&z)
	}
	if c.dataDiffers {
		z.Differs = append(z.Differs, "data")
	}
	if c.aclDiffers {
		z.Differs, z.CurrentACL = append(z.Differs, "acl"), formatACL(c.live.ACL)
		if c.action != api.SubtreeOverwrite {
			r.KeptACLs++
		}
	}
	if c.typeDiffers {
		z.Differs = append(z.Differs, "type")
	}
	if *count <= maxListed {
		r.Znodes = append(r.Znodes, z)
	} else {
		r.UnlistedZnodes++
	}
}

// count returns the field that counts an action.
func (r *reporter) count(action api.SubtreeAction) *int {
	switch action {
	case api.SubtreeCreate:
		return &r.Created
	case api.SubtreeOverwrite:
		return &r.Overwritten
	case api.SubtreeKeep:
		return &r.Kept
	case api.SubtreeUnchanged:
		return &r.Unchanged
	case api.SubtreeSkip:
		return &r.Skipped
	default:
		return &r.Failed
	}
}

func (r *reporter) addACL(z *api.SubtreeZnode) {
	switch i, known := r.aclIndex[z.ACL]; {
	case known:
		r.ACLs[i].Znodes++
	case len(r.ACLs) == maxACLs:
		r.UnlistedACLs++
	default:
		r.aclIndex[z.ACL] = len(r.ACLs)
		r.ACLs = append(r.ACLs, api.SubtreeACL{ACL: z.ACL, Znodes: 1, First: z.Path})
	}
}

// formatACL returns an ACL in ZooKeeper's syntax, without password digests.
func formatACL(acl []tiers.ACL) string {
	var text strings.Builder
	for i, e := range api.FormatACL(acl) {
		if text.Len() > maxACLBytes {
			fmt.Fprintf(&text, " and %d more entries", len(acl)-i)
			break
		}
		if e.Scheme == "digest" {
			e.ID, _, _ = strings.Cut(e.ID, ":")
		}
		if i > 0 {
			text.WriteByte(',')
		}
		e.Scheme, e.ID = clip(e.Scheme), clip(e.ID)
		text.WriteString(e.String())
	}
	return text.String()
}

// clip shortens text to maxTextRunes, and marks the omission.
func clip(text string) string {
	if len(text) <= maxTextRunes {
		return text
	}
	short := fmt.Sprintf("%.*s", maxTextRunes, text)
	if short != text {
		short += "..."
	}
	return short
}
