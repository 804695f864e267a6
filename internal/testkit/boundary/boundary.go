// Package boundary generates values at the limits of integer types, for tests that check that an
// encoder's output decodes.
package boundary

import (
	"math/rand/v2"
	"reflect"
	"strings"
)

// Source is a seeded generator of boundary values.
type Source struct{ *rand.Rand }

// New returns the Source for a seed.
func New(seed uint64) Source { return Source{rand.New(rand.NewPCG(seed, 0))} }

// Int64 returns a number within 2 of 0, of a limit of an integer type, or of a value at which an
// encoding changes its width.
func (s Source) Int64() int64 {
	power := int64(1) << Pick(s, 0, 5, 7, 8, 15, 16, 31, 31, 32, 62, 63, 63)
	return power*Pick[int64](s, 1, -1) + s.Int64N(5) - 2
}

// Int32 is like Int64 for 32 bits. The limits of that type, and values near 0, are frequent.
func (s Source) Int32() int32 { return int32(s.Int64()) }

// Pick returns one of the choices.
func Pick[T any](s Source, choices ...T) T { return choices[s.IntN(len(choices))] }

// Fill returns a T whose exported integers, booleans, strings and slices are set recursively. Other
// fields, such as pointers and interfaces, remain zero. Slices are either nil or not empty, because
// most encodings do not distinguish the two. T must not contain itself.
func Fill[T any](s Source) *T {
	v := new(T)
	s.fill(reflect.ValueOf(v).Elem())
	return v
}

func (s Source) fill(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(s.Int64())
	case v.CanUint():
		v.SetUint(uint64(s.Int64()))
	case kind == reflect.Bool:
		v.SetBool(s.IntN(2) == 0)
	case kind == reflect.String:
		v.SetString(strings.Repeat("x", Pick(s, 0, 1, 31, 32, 255, 256)))
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			s.fill(field)
		}
	case kind == reflect.Slice:
		if n := s.IntN(3); n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		fallthrough
	case kind == reflect.Array:
		for i := range v.Len() {
			s.fill(v.Index(i))
		}
	}
}
