package jute

// Decode reads the whole record of setWatches, or of setWatches2. It is the reference for
// WatchParts.
func (r *SetWatches) Decode(d *Decoder, two bool) error {
	r.Since = d.Long()
	lists := []*[]string{&r.Data, &r.Exist, &r.Children, &r.Persistent, &r.Recursive}
	if !two {
		lists = lists[:3]
	}
	for _, l := range lists {
		if *l = d.Strings(); *l == nil {
			d.fail(ErrNull)
		}
	}
	return d.err
}
