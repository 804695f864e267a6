package feature

import "cmp"

// overheadPairs is the number of samples with a burden, and of samples without it. A ratio near 1
// needs more of them than a comparison of systems.
const overheadPairs = 5

// measureOverhead measures an operation with its burden, and sets Result.Baseline. The samples with
// and without the burden alternate in the order AB BA AB, because the machine's speed drifts.
func (t *trial) measureOverhead(op operation) (Result, error) {
	pairs := overheadPairs
	if t.Quick {
		pairs = 1
	}
	samples := make(map[bool][]Result)
	for i := range 2 * pairs {
		burdened := i%4 == 1 || i%4 == 2
		r, err := t.sampleWith(op, burdened)
		if err != nil {
			return r, err
		}
		samples[burdened] = append(samples[burdened], r)
	}
	r := summarize(samples[true])
	r.Baseline = summarize(samples[false]).CPU()
	return r, nil
}

// sampleWith takes one sample after a warm-up, with or without the operation's burden.
func (t *trial) sampleWith(op operation, burdened bool) (r Result, err error) {
	if burdened {
		var remove func() error
		if remove, err = op.burden(); err != nil {
			return r, err
		}
		defer func() { err = cmp.Or(err, remove()) }()
	}
	if t.Quick {
		return t.sample(op, new(proxy), briefTime)
	}
	warmUp := briefTime
	if burdened {
		warmUp = max(warmUp, op.period)
	}
	if r, err = t.sample(op, new(proxy), warmUp); err != nil {
		return r, err
	}
	return t.sample(op, new(proxy), max(sampleTime, op.period))
}
