package coord

import "time"

// A Range is a set of keys. A delete refuses an empty prefix or bound with ErrInvalidArgument, because
// it may come from an unset variable: use All, From or Before instead.
type Range struct {
	key, end string
	kind     rangeKind
}

type rangeKind int

const (
	singleKey rangeKind = iota
	keysWithPrefix
	keysBetween
	keysFrom
	keysBefore
	allKeys
)

// Key is the range of one key.
func Key(key string) Range { return Range{key: key} }

// Prefix is the range of the keys that begin with prefix.
func Prefix(prefix string) Range { return Range{key: prefix, kind: keysWithPrefix} }

// Between is the range of the keys from first up to, but without, end. Except in a delete, an empty end
// sets no bound.
func Between(first, end string) Range { return Range{first, end, keysBetween} }

// From is the range of the keys from first to the last key.
func From(first string) Range { return Range{key: first, kind: keysFrom} }

// Before is the range of the keys up to, but without, end.
func Before(end string) Range { return Range{end: end, kind: keysBefore} }

// All is the range of all keys.
func All() Range { return Range{kind: allKeys} }

func (r Range) arguments() arguments {
	switch {
	case r.kind == singleKey:
		return arguments{"key": blob(r.key)}
	case r.kind == keysWithPrefix || r.kind == allKeys:
		return arguments{"key": blob(r.key), "prefix": true}
	case r.end == "":
		return arguments{"from": blob(r.key)}
	case r.kind == keysBefore:
		return arguments{"end": blob(r.end)}
	}
	return arguments{"from": blob(r.key), "end": blob(r.end)}
}

func (r Range) deleteArguments() arguments {
	all := r.arguments()
	if r.kind == allKeys {
		all["all"] = true
	}
	return all
}

// checkDeletion refuses a range that an empty string would extend to the first or the last key.
func (r Range) checkDeletion() *Error {
	needsKey := r.kind == keysWithPrefix || r.kind == keysBetween || r.kind == keysFrom
	needsEnd := r.kind == keysBetween || r.kind == keysBefore
	if (needsKey && r.key == "") || (needsEnd && r.end == "") {
		return newError(ErrInvalidArgument, "a delete's prefix or bound is empty: if that is meant, use All, From or Before")
	}
	return nil
}

// An Option modifies a read, a write or a watch. A call fails with ErrInvalidArgument if it does
// not take one of its options.
type Option struct {
	name  string
	value any
	guard Guardian
}

// WithLease attaches a key to a lease. Without it, WithTTL or KeepLease, a put or an OpIncrement ends
// the key's expiry.
func WithLease(id LeaseID) Option { return Option{name: "lease", value: id} }

// WithTTL has the key deleted after that time. An increment sets it only if it creates the key,
// and otherwise keeps the key's lease or TTL.
func WithTTL(ttl time.Duration) Option { return Option{name: "ttl", value: formatDuration(ttl)} }

// KeepLease keeps the key's lease or TTL. The write fails with ErrKeyNotFound if the key is missing.
func KeepLease() Option { return Option{name: "keep_lease", value: true} }

// WithPrevious makes a put, a delete or a watch return what each key was before.
func WithPrevious() Option { return Option{name: "previous", value: true} }

// AtRevision reads the keys as they were at a revision.
func AtRevision(revision uint64) Option { return Option{name: "revision", value: revision} }

// Stale reads one member's state, which needs no quorum and may be arbitrarily old. Other reads
// see every acknowledged write.
func Stale() Option { return Option{name: "consistency", value: "local"} }

// MaxStaleness reads a state with every write that was acknowledged more than that long ago.
func MaxStaleness(age time.Duration) Option {
	return Option{name: "consistency", value: "max-staleness:" + formatDuration(age)}
}

// KeysOnly reads no values.
func KeysOnly() Option { return Option{name: "keys_only", value: true} }

// Limit bounds the number of keys that List or OpGet returns, or that Pages has in one page.
func Limit(keys int) Option { return Option{name: "limit", value: keys} }

// A Field is an attribute of a key.
type Field string

const (
	FieldKey            Field = "key"
	FieldValue          Field = "value"
	FieldVersion        Field = "version"
	FieldCreateRevision Field = "create_revision"
	FieldModRevision    Field = "mod_revision"
)

// SortBy orders a list. Ties are in the order of the keys.
func SortBy(field Field) Option { return Option{name: "sort", value: field} }

// Descending reverses the order of a list.
func Descending() Option { return Option{name: "descending", value: true} }

// Min lists only the keys whose FieldCreateRevision or FieldModRevision is at least revision.
func Min(field Field, revision uint64) Option {
	return Option{name: "min_" + string(field), value: revision}
}

// Max lists only the keys whose FieldCreateRevision or FieldModRevision is at most revision.
func Max(field Field, revision uint64) Option {
	return Option{name: "max_" + string(field), value: revision}
}

// After starts a watch after a revision, such as that of a read or of an earlier Update.
func After(revision uint64) Option { return Option{name: "after", value: revision} }

// ListFirst makes a watch begin with the keys that exist.
func ListFirst() Option { return Option{name: "list", value: true} }

// WithProgress makes an idle watch report its revision about once a second.
func WithProgress() Option { return Option{name: "progress", value: true} }

func (a arguments) with(options []Option) arguments {
	for _, option := range options {
		a[option.name] = option.value
	}
	return a
}
