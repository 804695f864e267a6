package compare

import (
	"fmt"
	"slices"
	"strings"
)

// Difference is one field in which the responses of the two servers differ.
type Difference struct {
	Story string
	Line  string // the story's source line
	At    string // step, connection, frame and field: "3 A reply.err"
	Real  string
	Ours  string
}

func (d Difference) String() string {
	return fmt.Sprintf("%s: %s: ZooKeeper %s, Strata %s    # %s", d.Story, d.At, d.Real, d.Ours, d.Line)
}

// Like reports whether d and o concern the same field of the same kind of request, possibly in
// different stories.
func (d *Difference) Like(o *Difference) bool {
	signature := func(d *Difference) string {
		l, _ := ParseLine(d.Line) // cannot fail, because the line has run
		_, at, _ := strings.Cut(d.At, " ")
		if determinesLayout(d.At) {
			at += d.Real + d.Ours
		}
		return l.Verb + l.Keys["type"] + " " + at
	}
	return signature(d) == signature(o)
}

// Compare lists the differences of two transcripts of s.
func Compare(s *Story, theirs, ours *Transcript) []Difference {
	a, b := normalize(theirs), normalize(ours)
	var all []Difference
	for step := 0; step <= len(s.Lines); step++ {
		text := "the story's znode"
		if step > 0 {
			text = s.Lines[step-1].text
		}
		x, y := atStep(theirs, step), atStep(ours, step)
		var conns []string
		for _, h := range slices.Concat(x, y) {
			if !slices.Contains(conns, h.Conn) {
				conns = append(conns, h.Conn)
			}
		}
		// ephemerals are deleted in any order
		anyOrder := step > 0 && s.Lines[step-1].Verb == "close"
		for _, c := range conns {
			where := fmt.Sprintf("%d %s", step, c)
			xs, ys := framesOf(x, c), framesOf(y, c)
			if anyOrder {
				a.sortEvents(xs)
				b.sortEvents(ys)
			}
			for _, d := range compareFrames(a, b, xs, ys) {
				d.Story, d.Line, d.At = s.Name, text, where+" "+d.At
				all = append(all, d)
			}
		}
	}
	return all
}

// determinesLayout reports whether a field determines the layout of the fields after it.
func determinesLayout(at string) bool {
	return strings.HasSuffix(at, ".err") || strings.HasSuffix(at, ".type") ||
		strings.HasSuffix(at, ".code")
}

func atStep(t *Transcript, step int) (hs []Heard) {
	for _, h := range t.Heard {
		if h.Step == step {
			hs = append(hs, h)
		}
	}
	return hs
}

// framesOf returns the frames of one connection. Ping responses come last, because they can
// overtake others.
func framesOf(hs []Heard, conn string) (fs []Frame) {
	for _, h := range hs {
		if h.Conn == conn {
			fs = append(fs, h.Frames...)
		}
	}
	slices.SortStableFunc(fs, func(x, y Frame) int {
		switch {
		case x.ping == y.ping:
			return 0
		case y.ping:
			return -1
		}
		return 1
	})
	return fs
}

// compareFrames compares the frames that one connection received at one step.
func compareFrames(a, b *normalizer, x, y []Frame) (ds []Difference) {
	kinds := func(fs []Frame) (s string) {
		for _, f := range fs {
			s += f.Kind + " "
		}
		return s
	}
	if kinds(x) != kinds(y) {
		return []Difference{{At: "frames", Real: a.render(x), Ours: b.render(y)}}
	}
	for i := range x {
		p, q := &x[i], &y[i]
		for j := range max(len(p.Fields), len(q.Fields)) {
			var d Difference
			switch {
			case j >= len(p.Fields) || j >= len(q.Fields) || p.Fields[j].Name != q.Fields[j].Name:
				d = Difference{At: p.Kind + ".fields", Real: a.render(x[i : i+1]),
					Ours: b.render(y[i : i+1])}
			default:
				d = Difference{At: p.Kind + "." + p.Fields[j].Name, Real: a.value(&p.Fields[j]),
					Ours: b.value(&q.Fields[j])}
			}
			if d.Real != d.Ours {
				ds = append(ds, d)
			}
			if strings.HasSuffix(d.At, ".fields") || d.Real != d.Ours && determinesLayout(d.At) {
				break // the remaining fields are not comparable
			}
		}
	}
	return ds
}
