package tree

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The model finds quotas by scanning the znodes, and parses them with regular expressions.

// quota returns the path of the named znode in the nearest quota at or above path, or "".
func (m *model) quota(path, name string) string {
	for ; path != "/"; path = path[:max(strings.LastIndex(path, "/"), 1)] {
		if _, ok := m.znodes["/zookeeper/quota"+path+"/zookeeper_limits"]; ok {
			return "/zookeeper/quota" + path + name
		}
	}
	return ""
}

var pair = regexp.MustCompile(`([^,;=]*)=(=?)(-?[0-9]*)=?[,;]`)

// numbers parses the name=value pairs of a quota znode.
func numbers(text string) map[string]int {
	ns := map[string]int{"count": -1, "bytes": -1}
	for _, p := range pair.FindAllStringSubmatch(text+",", -1) {
		n, err := strconv.Atoi(p[3])
		if err != nil || p[2] != "" {
			n = -1
		}
		ns[p[1]] = n
	}
	return ns
}

func text(ns map[string]int) string {
	s := fmt.Sprintf("count=%d,bytes=%d", ns["count"], ns["bytes"])
	for i, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(ns)),
		func(n string) bool { return n == "count" || n == "bytes" }) {
		if i == 0 {
			s += "="
		}
		s += fmt.Sprintf(";%s=%d", name, ns[name])
	}
	return s
}

// exceedsQuota reports whether a change exceeds an enforced hard limit.
func (m *model) exceedsQuota(path string, count, bytes int) bool {
	limits, stats := m.quota(path, "/zookeeper_limits"), m.quota(path, "/zookeeper_stats")
	if _, ok := m.znodes[stats]; !ok || !m.enforce {
		return false
	}
	limit, used := numbers(m.znodes[limits].data), numbers(m.znodes[stats].data)
	over := func(name, desc string, by int) bool {
		hard, ok := limit[name]
		return ok && by > 0 && hard >= 0 && used[desc]+by > hard
	}
	return over("countHardLimit", "count", count) || over("byteHardLimit", "bytes", bytes)
}

func (m *model) account(path string, count, bytes int) {
	stats := m.quota(path, "/zookeeper_stats")
	if _, ok := m.znodes[stats]; !ok || count == 0 && bytes == 0 {
		return
	}
	ns := numbers(m.znodes[stats].data)
	ns["count"] += count
	ns["bytes"] += bytes
	m.fill(stats, text(ns))
}

// recount computes the usage for a new statistics znode.
func (m *model) recount(path string) {
	of, ok := strings.CutSuffix(strings.TrimPrefix(path, "/zookeeper/quota"), "/zookeeper_stats")
	if !ok || !strings.HasPrefix(path, "/zookeeper/quota/") || of == "" {
		return
	}
	ns := map[string]int{"count": 0, "bytes": 0}
	for p, z := range m.znodes {
		if p == of || strings.HasPrefix(p, of+"/") {
			ns["count"]++
			ns["bytes"] += len(z.data)
		}
	}
	m.fill(path, text(ns))
}

func (m *model) fill(path, data string) {
	z := m.znodes[path]
	z.data, z.null, z.stat.DataLength = data, false, int32(len(data))
	m.znodes[path] = z
}
