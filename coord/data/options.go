package data

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Option modifies an operation. An operation fails with strata.ErrBadArguments if it is given an
// option that does not apply to it:
//
//	Put, Txn.Put        IfVersion, IfMzxid, IfCzxid, IfMissing, TTL
//	Create, Txn.Create  Sequential, TTL
//	List                WithValues, From, Prefix, Limit, OmitLarge
//	Delete              IfVersion, IfMzxid, IfCzxid, MissingOK, Recursive
//	Txn.Delete          IfVersion, IfMzxid, IfCzxid, MissingOK
//	Txn.Check           IfVersion, IfMzxid, IfCzxid, IfMissing
//	Txn.Get             OmitLarge
//	Watch               Recursive, OnFresh
type Option func(*options)

type options struct {
	condition
	creation
	listing
	missingOK bool
	recursive bool
	omitLarge bool
	onFresh   func(time.Time)
}

// Recursive applies the operation to all descendants of the path.
func Recursive() Option { return func(o *options) { o.recursive = true } }

// optionsOf combines the options of an operation on the znode at path.
func optionsOf(path string, opts ...Option) options {
	o := options{path: path, version: tiers.AnyVersion}
	for _, f := range opts {
		f(&o)
	}
	return o
}

// accepts is the set of options that apply to an operation.
type accepts uint16

const (
	acceptsComparison accepts = 1 << iota
	acceptsMissing
	acceptsMissingOK
	acceptsListing
	acceptsTTL
	acceptsSequential
	acceptsRecursive
	acceptsOnFresh
	acceptsOmitLarge

	putOptions    = acceptsComparison | acceptsMissing | acceptsTTL
	createOptions = acceptsTTL | acceptsSequential
	deleteOptions = acceptsComparison | acceptsMissingOK
)

// validate returns an error if the path or an option is invalid, or an option does not apply.
func (o *options) validate(what string, allowed accepts) error {
	var problem string
	switch {
	case allowed&acceptsComparison == 0 && (o.version != tiers.AnyVersion || o.checks != nil):
		problem = "version and zxid conditions apply only to Put, Delete and Check"
	case allowed&acceptsMissing == 0 && o.missing:
		problem = "IfMissing applies only to Put and Check"
	case allowed&acceptsMissingOK == 0 && o.missingOK:
		problem = "MissingOK applies only to Delete"
	case allowed&acceptsListing == 0 && o.listing != listing{}:
		problem = "WithValues, From, Prefix and Limit apply only to List"
	case allowed&acceptsTTL == 0 && o.expires:
		problem = "TTL applies only to Put and Create"
	case allowed&acceptsSequential == 0 && o.sequential:
		problem = "Sequential applies only to Create"
	case allowed&acceptsRecursive == 0 && o.recursive:
		problem = "Recursive applies only to the functions Delete and Watch"
	case allowed&acceptsOnFresh == 0 && o.onFresh != nil:
		problem = "OnFresh applies only to Watch"
	case allowed&acceptsOmitLarge == 0 && o.omitLarge:
		problem = "OmitLarge applies only to List and Txn.Get"
	case o.missing && o.checks != nil:
		problem = "IfMissing cannot be combined with a zxid condition"
	case o.expires && (o.ttl <= 0 || o.ttl > tiers.MaxTTL):
		problem = fmt.Sprintf("the TTL is %v, want more than 0 and at most %v", o.ttl, tiers.MaxTTL)
	case o.limited && o.limit <= 0:
		problem = fmt.Sprintf("the limit is %d, want at least 1", o.limit)
	case o.sequential && tiers.ValidPath(o.path+"0"):
		return nil
	default:
		return checkPath(what, o.path)
	}
	return opError(what, o.path, fmt.Errorf("%w: %s", tiers.ErrBadArguments, problem))
}
