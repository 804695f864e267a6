package validation

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"
)

const (
	// instructionWork is the work of compiling one instruction of a pattern. It is set high, so
	// that it also limits a rule's patterns to about 100 MB.
	instructionWork work = 1000
	matchStepWork   work = 8 // running one instruction at one position of the text
)

// pattern is a regular expression whose matches count their work.
//
// Package regexp cannot be interrupted, and its worst case is a useless estimate: ^\w{1,255}$ has
// 500 instructions, but runs three for each character. A pattern therefore runs the program of
// regexp/syntax itself, by advancing the set of active instructions through the text.
type pattern struct {
	program  *syntax.Prog
	prefix   string    // every match starts with it
	anchored bool      // every match starts at the beginning of the text
	states   sync.Pool // of *matchState
}

type matchState struct {
	round         uint64   // increases with each position, and from one match to the next
	visited       []uint64 // the last round in which each instruction ran
	current, next []uint32
}

// parsePattern accepts the same expressions as regexp.Compile.
func parsePattern(text string) (*syntax.Regexp, error) {
	re, err := syntax.Parse(text, syntax.Perl)
	if e, ok := errors.AsType[*syntax.Error](err); ok && lookaround.MatchString(e.Expr) {
		return nil, fmt.Errorf(`%w: RE2 syntax has no lookahead or lookbehind: combine separate patterns instead, with "allOf" and "not" in a schema, or with && and ! in a CEL check`, err)
	}
	return re, err
}

var (
	lookaround = regexp.MustCompile(`^\(\?<?[=!]`)
	foldFlag   = regexp.MustCompile(`\(\?[msU]*i`)
)

// parseWork estimates the work of parsePattern. The parser expands Unicode classes. If case is
// ignored, it also visits every character of a range.
func parseWork(text string) work {
	const byteWork, classWork, foldedClassWork, runeWork, lastFoldable = 100, 20e3, 60e3, 30, 0x1e943
	classes := work(strings.Count(text, `\p`) + strings.Count(text, `\P`))
	w := work(len(text))*byteWork + classes*classWork
	if !foldFlag.MatchString(text) {
		return w
	}

	w += classes * foldedClassWork
	_, text, _ = strings.Cut(text, "[") // a hyphen before the first class is a literal
	var low rune                        // the start of a range, or less if that is written as an escape
	for part := range strings.SplitSeq(text, "-") {
		high, _ := utf8.DecodeRuneInString(part)
		if escape, ok := strings.CutPrefix(part, `\x{`); ok {
			digits, _, _ := strings.Cut(escape, "}")
			code, _ := strconv.ParseInt(digits, 16, 32) // the parser reports a malformed escape
			high = rune(code)
		}
		if part == "" {
			low = '-'
			continue
		}
		w += work(max(0, min(high, lastFoldable)-low)) * runeWork
		low, _ = utf8.DecodeLastRuneInString(part)
	}
	return w
}

// instructions estimates the size of an expression's program, without expanding its repetitions.
func instructions(re *syntax.Regexp) work {
	if re.Op == syntax.OpLiteral {
		return work(len(re.Rune))
	}
	n := work(1)
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= work(max(re.Min, re.Max, 1))
	}
	return n
}

// compilePattern compiles a regular expression. It calls spend before each step, and stops if that
// fails.
func compilePattern(text string, spend func(work) error) (*pattern, error) {
	if err := spend(parseWork(text)); err != nil {
		return nil, err
	}
	re, err := parsePattern(text)
	if err != nil {
		return nil, err
	}
	if err := spend(instructions(re) * instructionWork); err != nil {
		return nil, err
	}
	program, err := syntax.Compile(re.Simplify())
	if err != nil {
		return nil, err
	}
	prefix, _ := program.Prefix()
	anchored := program.StartCond()&syntax.EmptyBeginText != 0
	return &pattern{program: program, prefix: prefix, anchored: anchored}, nil
}

// match reports whether text contains a match. If the returned work exceeds limit, the search was
// abandoned.
func (p *pattern) match(text string, limit work) (found bool, used work) {
	s, ok := p.states.Get().(*matchState)
	if !ok {
		s = &matchState{visited: make([]uint64, len(p.program.Inst))}
	}
	defer p.states.Put(s)
	s.current, s.next = s.current[:0], s.next[:0]

	const edge = -1 // the character before and after the text
	used = 4 * matchStepWork
	for before := rune(edge); used <= limit; {
		if len(s.current) == 0 && p.prefix != "" {
			skipped, _, _ := strings.Cut(text, p.prefix)
			text = text[len(skipped):]
			used += work(len(skipped))
		}
		r, width := utf8.DecodeRuneInString(text)
		if width == 0 {
			r = edge
		}
		if before == edge || !p.anchored {
			s.current = append(s.current, uint32(p.program.Start))
		}
		found, steps := s.advance(p.program, before, r)
		used += steps * matchStepWork
		if found || r == edge || p.anchored && len(s.current) == 0 {
			return found, used
		}
		before, text = r, text[width:]
	}
	return false, used
}

// advance runs the active instructions between the characters before and r, and replaces them with
// those that are active after r.
func (s *matchState) advance(program *syntax.Prog, before, r rune) (found bool, steps work) {
	s.round++
	current, next := s.current, s.next[:0]
	for i := 0; i < len(current) && !found; i++ {
		pc := current[i]
		if s.visited[pc] == s.round {
			continue
		}
		s.visited[pc] = s.round
		steps++
		switch inst := &program.Inst[pc]; inst.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			found = true
		case syntax.InstAlt, syntax.InstAltMatch:
			current = append(current, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			current = append(current, inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(before, r) {
				current = append(current, inst.Out)
			}
		default:
			if inst.MatchRune(r) {
				next = append(next, inst.Out)
			}
		}
	}
	s.current, s.next = next, current
	return found, steps
}
