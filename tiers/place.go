package tiers

// Place is the position of an in-flight request in a tier's request order. A tier stores it in the
// request's [Pending] and reads it back when [Tier.Follow] must order a read after that request. A
// tier that wraps another tier's Pending copies the Place; see [Relay]. Tiers that complete
// requests synchronously do not need Places.
type Place struct {
	// Order identifies the tier's sequence of requests in which Number is a position. It is a
	// pointer owned by the tier and is opaque to other tiers.
	Order any
	// Number is the request's position within Order.
	Number uint64
}

// SetPlace records the request's position in its tier's request order, so that [Tier.Follow] can
// order a read after it. Only the tier that created p may call it, and only before p is shared.
func (p *Pending) SetPlace(at Place) { p.place = at }

// Place returns the request's position in its tier's request order, as recorded by SetPlace. If
// none was recorded, the returned Order is p itself, so a tier can recognize the request only by
// pointer identity.
func (p *Pending) Place() Place {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.placeLocked()
}

// placeLocked implements Place. The caller must hold p.mu.
func (p *Pending) placeLocked() Place {
	if p.place.Order == nil {
		return Place{Order: p}
	}
	return p.place
}

// Relay returns a new Pending that has the same write ID and position in the request order as its
// argument. It is intended for a tier that wraps another tier and modifies its results. The caller
// must complete the new Pending.
func Relay(in *Pending) *Pending { return &Pending{write: in.Write(), place: in.Place()} }

// Below unwraps a Pending, so that a wrapping tier can pass it to the underlying tier's Follow. If
// [Relay] created p from a Pending without an explicit [Place], Below returns that original.
// Otherwise it returns p, which may be nil.
func (p *Pending) Below() *Pending {
	if p == nil {
		return nil
	}
	if in, ok := p.Place().Order.(*Pending); ok {
		return in
	}
	return p
}
