package tree

import (
	"bytes"
	"fmt"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// maxChangeLogSize bounds a decoded ChangeLogRule.Size, so that no sum of sizes overflows.
const maxChangeLogSize = 1 << 36

func appendChangeLogConfig(b []byte, c *ChangeLogConfig) []byte {
	b = appendArray(appendInt(appendArray(b, 2), c.Room), len(c.Rules))
	for _, rule := range c.Rules {
		b = appendInt(appendString(appendArray(b, 3), rule.Prefix), rule.Size)
		b = appendArray(b, len(rule.Nested))
		for _, prefix := range rule.Nested {
			b = appendString(b, prefix)
		}
	}
	return b
}

func (r *reader) changeLogConfig() *ChangeLogConfig {
	r.fields(2)
	c := &ChangeLogConfig{Room: r.int()}
	for n := r.array(minRuleSize); n > 0 && r.err == nil; n-- {
		r.fields(3)
		rule := ChangeLogRule{Prefix: r.string(), Size: r.int()}
		for range r.array(1) {
			rule.Nested = append(rule.Nested, r.string())
		}
		if c.Room < 0 || rule.Size <= 0 || rule.Size > maxChangeLogSize || !tiers.ValidPath(rule.Prefix) {
			r.fail("a route's encoded change log setting is invalid")
		}
		c.Rules = append(c.Rules, rule)
	}
	return c
}

// clone returns a read-only copy of the logs for a snapshot.
func (s *changeLogs) clone() changeLogs {
	c := changeLogs{config: s.config}
	for _, l := range s.all {
		copied := *l
		copied.queue = l.queue.clone()
		c.all = append(c.all, &copied)
	}
	return c
}

// OmitChanges makes the snapshot store its change logs as empty, as a backup does. The logs hold
// deleted values, and a restore restarts them anyway. It must be called before WriteTo.
func (s *Snapshot) OmitChanges() { s.logs.restart(s.zxid) }

// writeChangeLogs writes the change logs, if there are any, in chunks of their own.
func (s *Snapshot) writeChangeLogs(c *chunker) {
	if s.logs.config == nil {
		return
	}
	b := appendChangeLogConfig(beginRecord(c.buf, recordChangeLogs), s.logs.config)
	b = appendArray(b, len(s.logs.all))
	for _, l := range s.logs.all {
		b = appendInt(appendInt(appendArray(b, 2), int64(l.floor)), l.bytes)
	}
	c.add(b)

	for _, l := range s.logs.all {
		for x := range l.queue.after(l.floor) {
			b := appendString(appendInt(beginRecord(c.buf, recordChange), int64(x.zxid)), x.path)
			c.add(appendState(appendState(appendFlag(b, x.sizesOnly), x.old), x.now))
			if c.err != nil {
				return
			}
		}
	}
	c.flush(0)
}

// appendState appends the contiguous encoding of s, which is empty if s does not exist.
func appendState(b []byte, s stored) []byte { return s.appendTo(appendBytesHeader(b, s.encodedLen())) }

// changeLogLoader reads the records of the change logs from a snapshot.
type changeLogLoader struct {
	declared []int64                   // the size that the snapshot states for each log
	newest   map[*changeLog]tiers.Zxid // the zxid of the last change that each log has loaded
}

// changeLogs loads a recordChangeLogs, and reports whether it is valid.
func (l *loader) changeLogs(r *reader) (ok bool) {
	config := r.changeLogConfig()
	if r.err != nil || l.level < Level9 || l.logs.config != nil || r.array(3) != len(config.Rules) {
		return false
	}
	l.logs = newChangeLogs(config, 0)
	l.logLoader.newest = make(map[*changeLog]tiers.Zxid)
	for _, log := range l.logs.all {
		r.fields(2)
		log.floor = tiers.Zxid(r.int())
		l.logLoader.declared = append(l.logLoader.declared, r.int())
	}
	return true
}

// loggedChange loads a recordChange, and reports whether it is valid.
func (l *loader) loggedChange(r *reader) (ok bool) {
	c := loggedChange{zxid: tiers.Zxid(r.int()), path: r.string(), sizesOnly: r.uint() != 0}
	for _, s := range []*stored{&c.old, &c.now} {
		if p := packed(r.bytes()); len(p) > 0 {
			if !p.valid(l.own.isACL) {
				return false
			}
			s.packed = bytes.Clone(p)
		}
	}

	log := l.logs.of(c.path)
	if r.err != nil || log == nil || !migration.ValidPath(c.path) ||
		c.zxid <= log.floor || c.zxid < l.logLoader.newest[log] || c.zxid > l.zxid {
		return false
	}
	l.logLoader.newest[log] = c.zxid
	log.queue.push(&c)
	log.bytes += c.size()
	return true
}

// finish checks that the snapshot has contained all changes of the logs.
func (x *changeLogLoader) finish(logs *changeLogs) error {
	for i, l := range logs.all {
		if l.bytes != x.declared[i] {
			return fmt.Errorf("%w: the change log of %q has %d bytes, expected %d",
				ErrCorrupt, l.Prefix, l.bytes, x.declared[i])
		}
	}
	return nil
}
