package confighttp

import (
	"reflect"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/recipe/large"
)

// encoderMemory is the approximate memory in bytes with which a response encodes one value.
const encoderMemory = 4 * textBlockSize

// memory returns what a response holds while it streams v.
func (v *storedVersion) memory() delivery.Memory {
	if _, chunked := large.Size(v.path, v.raw); chunked {
		return delivery.Memory{Own: large.CopyMemory}
	}
	m := delivery.Memory{Own: encoderMemory}
	m.Add(v.raw)
	return m
}

// memory returns what a response of the given size holds while it streams l. The tree may hold the
// same values, but only until they change.
func (l *listing) memory(size int64) (m delivery.Memory) {
	if size <= delivery.SmallResponse {
		return m
	}
	encoding := int64(encoderMemory) // of one value at a time
	for i := range l.values {
		v := &l.values[i]
		if _, chunked := large.Size(v.path, v.raw); chunked {
			encoding = large.CopyMemory
		}
		m.Own += int64(len(v.path))
		m.Add(v.raw)
	}
	m.Own += encoding + listingBufferSize +
		int64(cap(l.values))*int64(reflect.TypeFor[storedVersion]().Size())
	return m
}
