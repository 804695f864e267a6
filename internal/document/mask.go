package document

import (
	"reflect"
	"strings"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

const (
	// maxMaskProbes limits how many characters of one string are tested, because each test marshals
	// the whole string.
	maxMaskProbes = 256
	// sampleSecret is a string from which no normalization should remove anything.
	sampleSecret = "k7q2m9x4w1z8"
)

// masks reports whether v is a string whose marshaler hides it, or a part of it.
//
// No interface declares that, and a different output does not prove it, because a marshaler may
// also normalize. masks therefore calls the marshaler with similar strings:
//
//	String        Output        Masked  Reason
//	" Info"       "info"        no      only the case and the surrounding space differ
//	"other"       "info"        no      the unmarshaler reads both as the same value
//	"warning"     "warn"        no      changing any character changes the output
//	"a/../b"      "b"           no      text is only removed, and none from sampleSecret
//	"hunter2"     "(hidden)"    yes     the output ignores a character
//	"app:pw@db"   "app:***@db"  yes     the output ignores a character
//	"hunter2"     "sha:f52f"    yes     a normal form would survive another round trip
func (c fieldCache) masks(v reflect.Value) bool {
	if v.Kind() != reflect.String {
		return false
	}
	m, text := stringMarshaler{c, v.Type()}, v.String()
	output := m.marshal(text)
	switch {
	case output == nil:
		return false
	case output.Kind == String && strings.EqualFold(output.Text, strings.TrimSpace(text)):
		return false
	case m.decodesAlike(output, stringNode(text)):
		return false
	case !m.ignoresPartOf(text):
		return !m.isStable(output)
	}
	return !isSubsequence(Fold(output.Text), Fold(text)) || m.ignoresPartOf(sampleSecret)
}

var (
	enumName = lazyre.New(`^\pL[\pL\pN_./-]*$`)
	maskWord = lazyre.New(`(?i)redact|hidden|secret|sensitive|password|mask|censor|filter|xxx`)
)

// isDefault reports whether one of the strings is empty, and the other is the default that their
// type writes in its place.
//
// An enum that writes "info" for all unknown values behaves exactly like a mask, so only the text
// can distinguish them. A mistake loses no secret, because one of the strings is empty.
func (c fieldCache) isDefault(a, b reflect.Value) bool {
	if b.Kind() != reflect.String || a.Len() > 0 && b.Len() > 0 {
		return false
	}
	m := stringMarshaler{c, a.Type()}
	output := m.marshal("")
	text, ok := m.unmarshal(output)
	return ok && text == a.String()+b.String() && m.isStable(output) &&
		enumName().MatchString(text) && !maskWord().MatchString(text)
}

// stringMarshaler calls the custom marshaler of a type whose kind is string.
type stringMarshaler struct {
	fieldCache
	typ reflect.Type
}

// marshal returns the output for text, or nil if the type has no marshaler or rejects text.
func (m stringMarshaler) marshal(text string) *Node {
	defer func() { _ = recover() }() // the application does not expect these strings
	v := reflect.New(m.typ).Elem()
	v.SetString(text)
	n, err := (&encoder{fieldCache: m.fieldCache}).encodeCustom(v)
	if err != nil {
		return nil
	}
	return n
}

// ignoresPartOf reports whether a character of text has no effect on the output.
func (m stringMarshaler) ignoresPartOf(text string) bool {
	output := m.marshal(text)
	if output == nil {
		return false
	}
	// Try a letter and a digit, because a normalization may remove all of either.
	ignores := func(before, after string) bool {
		return equal(output, m.marshal(before+"q"+after)) && equal(output, m.marshal(before+"7"+after))
	}
	runes := []rune(text)
	for i := 0; i < len(runes); i += 1 + len(runes)/maxMaskProbes {
		if ignores(string(runes[:i]), string(runes[i+1:])) {
			return true
		}
	}
	return text == "" && ignores("", "")
}

// isStable reports whether the string that is decoded from output survives a round trip. It is
// also true if a step fails, which is no evidence of a mask.
func (m stringMarshaler) isStable(output *Node) bool {
	first, ok := m.unmarshal(output)
	if !ok {
		return true
	}
	second, ok := m.unmarshal(m.marshal(first))
	return !ok || first == second
}

// decodesAlike reports whether both nodes are decoded to the same string.
func (m stringMarshaler) decodesAlike(a, b *Node) bool {
	first, firstOK := m.unmarshal(a)
	second, secondOK := m.unmarshal(b)
	return firstOK && secondOK && first == second
}

func (m stringMarshaler) unmarshal(n *Node) (text string, ok bool) {
	v := reflect.New(m.typ)
	ok = n != nil && (&Document{Root: n, format: m.format}).Decode(v.Interface(), false) == nil
	return v.Elem().String(), ok
}

// isSubsequence reports whether deleting characters from whole can produce part.
func isSubsequence(part, whole string) bool {
	for _, r := range part {
		var found bool
		if _, whole, found = strings.Cut(whole, string(r)); !found {
			return false
		}
	}
	return true
}
