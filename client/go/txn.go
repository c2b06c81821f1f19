package coord

import (
	"context"
	"encoding/json"
	"net/http"
)

// A Txn applies Then if all conditions of If hold, and otherwise Else, in one atomic step.
type Txn struct {
	If         []Condition
	Then, Else []Op
}

// A TxnResult is the result of a Txn. A condition that does not hold is not an error.
type TxnResult struct {
	Revision  uint64
	Succeeded bool
	Results   []OpResult // one for each operation of the branch that was applied
	// If it did not succeed: the index of the first condition that failed, and that condition's key
	// if it exists.
	Failed int
	Found  *KeyValue
}

// An OpResult has the fields that its operation sets.
type OpResult struct {
	Items    []KeyValue // OpGet
	More     bool       // OpGet
	Previous []KeyValue // OpPut and OpDelete, with WithPrevious
	Deleted  uint64     // OpDelete
	Number   int64      // OpIncrement: the new value
	Key      string     // OpSequential
	Txn      *TxnResult // OpTxn
}

// A Condition is a condition of a Txn. Its relation is "=", "!=", "<", "<=", ">" or ">=".
type Condition struct{ fields arguments }

func condition(key, attribute, relation string, operand any) Condition {
	return Condition{arguments{"key": blob(key), "op": relation, attribute: operand}}
}

// Exists requires that the key exists.
func Exists(key string) Condition { return condition(key, "exists", "=", true) }

// Absent requires that the key does not exist.
func Absent(key string) Condition { return condition(key, "exists", "=", false) }

// Value compares the key's value.
func Value(key, relation string, value []byte) Condition {
	return condition(key, "value", relation, blob(value))
}

// Version compares the key's version.
func Version(key, relation string, version uint64) Condition {
	return condition(key, "version", relation, version)
}

// CreateRevision compares the revision that created the key.
func CreateRevision(key, relation string, revision uint64) Condition {
	return condition(key, "create_revision", relation, revision)
}

// ModRevision compares the revision that last changed the key. Use it for read-modify-write.
func ModRevision(key, relation string, revision uint64) Condition {
	return condition(key, "mod_revision", relation, revision)
}

// LeaseOf compares the key's lease.
func LeaseOf(key, relation string, id LeaseID) Condition {
	return condition(key, "lease", relation, id)
}

// CountOf compares the number of keys in a range.
func CountOf(keys Range, relation string, count uint64) Condition {
	fields := keys.arguments()
	fields["op"], fields["count"] = relation, count
	return Condition{fields}
}

// An Op is an operation of a Txn.
type Op struct {
	fields arguments
	// Of the operation, or one that is nested in it.
	writes  bool
	invalid *Error
}

func operation(name string, fields arguments, options []Option) Op {
	fields["op"] = name
	op := Op{fields: fields.with(options), writes: name != "get"}
	if fields.hasGuard() {
		op.invalid = newError(ErrInvalidArgument, "an operation takes no Guard and no empty Option: give the Guard to Txn")
	}
	return op
}

// OpGet reads keys. It takes Limit and KeysOnly.
func OpGet(keys Range, options ...Option) Op { return operation("get", keys.arguments(), options) }

// OpPut sets a key. It takes WithLease, WithTTL, KeepLease and WithPrevious.
func OpPut(key string, value []byte, options ...Option) Op {
	return operation("put", arguments{"key": blob(key).form(), "value": blob(value).form()}, options)
}

// OpDelete deletes keys. It takes WithPrevious.
func OpDelete(keys Range, options ...Option) Op {
	op := operation("del", keys.deleteArguments(), options)
	if op.invalid == nil {
		op.invalid = keys.checkDeletion()
	}
	return op
}

// OpIncrement adds to a decimal value. A key that does not exist counts as 0. It takes WithLease,
// WithTTL and KeepLease.
func OpIncrement(key string, by int64, options ...Option) Op {
	return operation("increment", arguments{"key": blob(key), "by": by}, options)
}

// OpSequential creates a key from the prefix and a number that grows. It takes WithLease.
func OpSequential(prefix string, value []byte, options ...Option) Op {
	return operation("sequential", arguments{"key": blob(prefix), "value": blob(value)}, options)
}

// OpTxn nests a transaction.
func OpTxn(txn Txn) Op {
	nested := operation("txn", txn.arguments(), nil)
	nested.writes, nested.invalid = txn.inspect()
	return nested
}

// Txn applies a transaction. It takes Guard, which its operations do not.
func (c *Client) Txn(ctx context.Context, txn Txn, options ...Option) (TxnResult, error) {
	writes, invalid := txn.inspect()
	if invalid != nil {
		return TxnResult{}, invalid.clone()
	}
	var done txnResponse
	r := &request{method: http.MethodPost, path: "txn", query: arguments{}, body: jsonBody(txn.arguments()), readOnly: !writes}
	if err := c.write(ctx, r, options, &done); err != nil {
		return TxnResult{}, err
	}
	return *done.result(done.Revision), nil
}

// Increment adds to a decimal value, and returns the sum. It takes Guard and the options of
// OpIncrement. Without the latter, the key keeps its lease or TTL.
func (c *Client) Increment(ctx context.Context, key string, by int64, options ...Option) (int64, error) {
	guard, lifetime, invalid := splitGuard(options)
	if invalid != nil {
		return 0, invalid
	}
	txn := Txn{Then: []Op{OpIncrement(key, by, lifetime...)}}
	if len(lifetime) == 0 { // KeepLease alone would refuse a missing key
		txn = Txn{If: []Condition{Exists(key)}, Then: []Op{OpIncrement(key, by, KeepLease())}, Else: txn.Then}
	}
	if options = nil; guard != nil {
		options = []Option{Guard(guard)}
	}
	done, err := c.Txn(ctx, txn, options...)
	if err != nil {
		return 0, err
	}
	return done.Results[0].Number, nil
}

// inspect reports whether any operation writes, or returns the error of an invalid one.
func (t Txn) inspect() (writes bool, invalid *Error) {
	for _, branch := range [][]Op{t.Then, t.Else} {
		for _, each := range branch {
			if each.invalid != nil {
				return false, each.invalid
			}
			writes = writes || each.writes
		}
	}
	return writes, nil
}

func (t Txn) arguments() arguments {
	var conditions, then, otherwise []arguments
	for _, each := range t.If {
		conditions = append(conditions, each.fields)
	}
	for _, each := range t.Then {
		then = append(then, each.fields)
	}
	for _, each := range t.Else {
		otherwise = append(otherwise, each.fields)
	}
	return arguments{"compares": conditions, "then": then, "else": otherwise}
}

// A txnResponse is the response to a transaction, or to one of its operations.
type txnResponse struct {
	Op                string
	Revision, Deleted uint64
	Succeeded, More   bool
	Failed            int `json:"failed_compare"`
	Found             *item
	Results           []txnResponse
	Items             []item
	Previous          oneOrMore
	Number            json.Number // in quotes above 2^53
	Key               blob
}

type oneOrMore []item

func (o *oneOrMore) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return json.Unmarshal(data, (*[]item)(o))
	}
	*o = make(oneOrMore, 1)
	return json.Unmarshal(data, &(*o)[0])
}

func (r txnResponse) result(revision uint64) *TxnResult {
	result := &TxnResult{Revision: revision, Succeeded: r.Succeeded, Failed: r.Failed, Found: r.Found.keyValue()}
	for _, each := range r.Results {
		one := OpResult{Items: keyValues(each.Items), More: each.More, Previous: keyValues(each.Previous),
			Deleted: each.Deleted, Key: string(each.Key)}
		switch each.Op {
		case "increment":
			one.Number, _ = each.Number.Int64()
		case "txn":
			one.Txn = each.result(revision)
		}
		result.Results = append(result.Results, one)
	}
	return result
}
