package ringfence

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The package's errors wrap these. Test for them with [errors.Is].
var (
	// ErrInvalid reports a bad argument or setting.
	ErrInvalid = errors.New("ringfence: invalid argument")
	// ErrForbidden reports a missing right or an invalid login.
	ErrForbidden = errors.New("ringfence: forbidden")
	// ErrUnavailable means that no member with a majority answered in time. Nothing has changed.
	ErrUnavailable = errors.New("ringfence: the cluster is unavailable")
	// ErrUnknownOutcome means that a write may take effect, or may have done so.
	ErrUnknownOutcome = errors.New("ringfence: the write's outcome is unknown")
	// ErrLockHeld means that [Client.TryLock] found the lock taken.
	ErrLockHeld = errors.New("ringfence: the lock is held")
	// ErrLockLost means that the work under a lock must stop.
	ErrLockLost = errors.New("ringfence: the lock was lost")
	// ErrReleased means that the program has released the lock.
	ErrReleased = errors.New("ringfence: the lock was released")
	// ErrNotFound means that a key doesn't exist.
	ErrNotFound = errors.New("ringfence: no such key")
	// ErrConflict means that the comparison of [KV.CompareAndSet] failed.
	ErrConflict = errors.New("ringfence: the key has changed")
	// ErrCompacted means that the cluster no longer has the history that a call needs.
	ErrCompacted = errors.New("ringfence: the history is gone")
	// ErrClosed means that the client was closed.
	ErrClosed = errors.New("ringfence: the client is closed")
)

// errStaleLogin is the cluster's refusal of a token that has expired, or whose password has changed.
var errStaleLogin = errors.New("ringfence: the login is stale")

// RefusedError is the cluster's refusal of a request.
type RefusedError struct {
	// Reason is a name from the API reference, such as LIMIT_EXCEEDED.
	Reason  string
	Message string
	// Metadata has figures, such as "limit" and "actual".
	Metadata map[string]string
	code     codes.Code
}

func (e *RefusedError) Error() string { return fmt.Sprintf("ringfence: %s (%s)", e.Message, e.Reason) }

// Unwrap returns the package's error for this kind of refusal, if there is one.
func (e *RefusedError) Unwrap() error {
	switch {
	case e.Reason == "LOCK_HELD":
		return ErrLockHeld
	case e.Reason == "REVISION_COMPACTED":
		return ErrCompacted
	case e.code == codes.InvalidArgument || e.Reason == "REQUEST_TOO_LARGE":
		return ErrInvalid
	case e.code == codes.PermissionDenied || e.code == codes.Unauthenticated:
		return ErrForbidden
	}
	return nil
}

// Is lets a campaign find a stale login anywhere among joined errors.
func (e *RefusedError) Is(target error) bool {
	return target == errStaleLogin && e.Reason == "UNIDENTIFIED"
}

// mayPass reports whether the same request can succeed once the operator has caught up.
func (e *RefusedError) mayPass() bool { return e.Is(errStaleLogin) || e.Reason == "STATE_FULL" }

// refusal decodes a gRPC error. The reason is empty unless a member gave one.
func refusal(err error) *RefusedError {
	var refused *RefusedError
	if errors.As(err, &refused) {
		return refused
	}
	answer := status.Convert(err)
	refused = &RefusedError{Message: answer.Message(), code: answer.Code()}
	for _, detail := range answer.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			refused.Reason, refused.Metadata = info.Reason, info.Metadata
		}
	}
	return refused
}

func (e *RefusedError) isTransient() bool {
	return e.code == codes.Unavailable || e.Reason == "OVERLOADED" || e.isAmbiguous()
}

// isAmbiguous reports whether the request may have taken effect.
func (e *RefusedError) isAmbiguous() bool {
	switch e.code {
	case codes.Unknown, codes.DeadlineExceeded, codes.Canceled:
		return true
	case codes.Unavailable, codes.Internal:
		return e.Reason == ""
	}
	return false
}

// diagnose says why a probe failed. It suspects the settings only if they have never worked.
func diagnose(err error, isFirstContact bool) string {
	refused := refusal(err)
	text := refused.Message
	has := func(words string) bool { return strings.Contains(text, words) }
	switch {
	case refused.code == codes.Unimplemented:
		return "this isn't a member's client port; it may be the peer port, or another gRPC server"
	case refused.code == codes.DeadlineExceeded && refused.Reason == "":
		return "no answer"
	case has("does not look like a TLS handshake"):
		return "this port has no TLS, but WithCACert or RINGFENCE_CACERT is set"
	case has("tls: certificate required"):
		return "the member requires a client certificate; set RINGFENCE_CERT and RINGFENCE_CERT_KEY"
	case has("remote error: tls"):
		return "the member refused the handshake; check the client's certificate: " + text
	case has("failed to verify certificate"):
		return "the member's certificate doesn't fit RINGFENCE_CACERT or this address: " + text
	case isFirstContact && refused.Reason == "" && !has("while dialing"):
		return text + " (is this a client port, and does it need RINGFENCE_CACERT or RINGFENCE_CERT?)"
	}
	return text
}

func isSessionGone(err error) bool {
	reason := refusal(err).Reason
	return reason == "SESSION_UNKNOWN" || reason == "SESSION_EXPIRED"
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalid, fmt.Errorf(format, args...))
}
