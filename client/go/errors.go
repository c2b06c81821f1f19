package coord

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// An Error is the failure of a call. errors.Is matches its Code and its Outcome, and also the
// context's error if that ended the call.
type Error struct {
	Code    Code
	Outcome Outcome // covers all attempts of the call
	Message string
	// With ErrCompacted the oldest revision, with ErrFutureRevision the newest, and with
	// ErrNotFound that of the read.
	Revision uint64

	cause      error
	guard      string        // that the cluster has refused
	transient  bool          // a later attempt may succeed
	unwelcome  bool          // the address refuses this client, whatever it asks
	stranger   bool          // the response was not a member's
	loss       *Error        // of a hold in the call's context, which has ended the call
	retryAfter time.Duration // as the member asks, or while it keeps refusing the certificate
}

func (e *Error) Error() string {
	if e.Outcome == NotApplied {
		return fmt.Sprintf("coord: %s (%s)", e.Message, string(e.Code))
	}
	return fmt.Sprintf("coord: %s (%s, outcome %s)", e.Message, string(e.Code), string(e.Outcome))
}

// Is reports whether target is the error's Code or Outcome, or ErrLockLost if a loss ended the call.
func (e *Error) Is(target error) bool {
	return target == e.Code || target == e.Outcome || (e.loss != nil && target == ErrLockLost)
}

// Unwrap returns ErrLockLost, the context's error, the network's error or nil.
func (e *Error) Unwrap() error { return e.cause }

// ErrLockLost matches every error that reports the loss of a lock, a leadership, a shard or a Lease.
// The error's Code gives the cause, or is ErrCancelled if the loss ended the context of a call.
var ErrLockLost = errors.New("coord: the lock was lost")

// An Outcome says whether a failed write has taken effect.
type Outcome string

const (
	NotApplied Outcome = "notApplied" // and it never will be
	Applied    Outcome = "applied"    // but its result is unavailable: do not repeat it
	Unknown    Outcome = "unknown"    // it may have been applied, or may still be
)

func (o Outcome) Error() string { return "coord: outcome " + string(o) }

// A Code is the cause of an Error. The table in client/docs/errors.md explains these and the
// rarer ones, which can be written as Code("notANumber").
type Code string

const (
	ErrCancelled        Code = "cancelled"
	ErrCompacted        Code = "compacted"
	ErrConnectionLost   Code = "connectionLost"
	ErrDeadlineExceeded Code = "deadlineExceeded"
	ErrFutureRevision   Code = "futureRevision"
	ErrInternal         Code = "internal"
	ErrInvalidArgument  Code = "invalidArgument"
	ErrKeyNotFound      Code = "keyNotFound" // see KeepLease
	ErrLeaseNotFound    Code = "leaseNotFound"
	ErrLockBusy         Code = "lockBusy"
	ErrLockModeMismatch Code = "lockModeMismatch"
	ErrLockNotFound     Code = "lockNotFound"
	ErrLockNotHeld      Code = "lockNotHeld"
	ErrNoLeaderElected  Code = "noLeaderElected"
	ErrNoQuorum         Code = "noQuorum"
	ErrNotFound         Code = "notFound" // Get found no such key
	ErrOverloaded       Code = "overloaded"
	ErrPermissionDenied Code = "permissionDenied"
	ErrQuotaExceeded    Code = "quotaExceeded"
	ErrRunFailed        Code = "runFailed"
	ErrSessionExpired   Code = "sessionExpired"
	ErrStaleToken       Code = "staleToken"
	ErrStorageFull      Code = "storageFull"
	ErrTLS              Code = "tls"
	ErrUnauthenticated  Code = "unauthenticated"
	ErrUnreachable      Code = "unreachable"
	ErrUnsupported      Code = "unsupported"
	ErrRequestTooLarge  Code = "requestTooLarge"
	ErrValueTooLarge    Code = "valueTooLarge"
	ErrWrongCluster     Code = "wrongCluster"

	errBadMethod     Code = "methodNotAllowed"
	errLockCancelled Code = "lockCancelled"
	errShuttingDown  Code = "shuttingDown"
)

func (c Code) Error() string { return "coord: " + string(c) }

// isVerdict reports whether the code is the result of applying a write. The session stores such a
// result, so no earlier attempt can have had another.
func (c Code) isVerdict() bool {
	switch c {
	case ErrLeaseNotFound, ErrLockBusy, ErrLockModeMismatch, ErrLockNotFound, ErrLockNotHeld,
		ErrStaleToken, ErrKeyNotFound, "notANumber", "numberOverflow":
		return true
	}
	return false
}

func newError(code Code, format string, arguments ...any) *Error {
	return &Error{Code: code, Outcome: NotApplied, Message: fmt.Sprintf(format, arguments...)}
}

func (e *Error) clone() *Error {
	if e == nil {
		return nil
	}
	own := *e
	return &own
}

// isLocal reports whether the error is a fault of one member or of the way to it, and no verdict on
// the request.
func (e *Error) isLocal() bool {
	return e.transient || e.stranger || e.Code == ErrTLS || e.Code == ErrInternal
}

// isDenial reports whether the user lacks a right.
func (e *Error) isDenial() bool { return e.Code == ErrPermissionDenied && !e.unwelcome }

func networkError(code Code, address string, cause error) *Error {
	err := newError(code, "%s: %v", address, cause)
	err.transient = true
	// The end of one attempt must not pass for the end of the caller's context.
	if !errors.Is(cause, context.Canceled) && !errors.Is(cause, context.DeadlineExceeded) {
		err.cause = cause
	}
	return err
}

func timeoutError(address string) *Error {
	err := newError(ErrDeadlineExceeded, "%s did not respond in time", address)
	err.transient = true
	return err.inDoubt()
}

// contextError describes a call whose context has ended. The error of its last attempt, if there
// is one, explains a timeout best.
func contextError(ctx context.Context, last *Error) *Error {
	err := newError(ErrCancelled, "the context was cancelled, or the client closed")
	if ctx.Err() == context.DeadlineExceeded {
		err.Code, err.Message, err.transient = ErrDeadlineExceeded, "the call timed out", true
		if last != nil {
			err.Code, err.Message = last.Code, last.Message
		}
	} else if loss, _ := ctx.Value(lossKey{}).(*Error); loss != nil {
		err.Message, err.loss = "the context ended with a loss: "+loss.Message, loss
	}
	err.cause = ctx.Err()
	return err
}

// asError keeps a nil *Error from becoming an error that is not nil.
func asError(err *Error) error {
	if err == nil {
		return nil
	}
	return err
}
