package coord

// The encoding of requests and responses, as client/docs/http.md describes it.

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A member names its cluster in this header, and refuses a request that names another.
const clusterHeader = "Coord-Cluster"

const bareType = "application/octet-stream"

// The limits of a response. A head includes the interim responses, and a page is a stranger's body.
const (
	headBytesMax, pageBytesMax = 64 << 10, 4 << 10
	// Also for a line of a watch. Parsed, the three bytes of "{}," can take a hundred.
	bodyBytesMax, valuesMax = 256 << 20, 4_000_000
)

// Arguments by name. Keys and names never go into a path, where a proxy would resolve "..".
type arguments map[string]any

// A blob is arbitrary bytes. In JSON it is a string, or {"base64": ...} if it is not UTF-8.
type blob string

type base64Blob struct {
	Base64 []byte `json:"base64"`
}

func (b blob) MarshalJSON() ([]byte, error) { return json.Marshal(b.form()) }

// form is cheaper to encode than the blob, because encoding/json parses whatever MarshalJSON returns.
func (b blob) form() any {
	// Escapes would make control characters six times as large.
	if utf8.ValidString(string(b)) && strings.IndexFunc(string(b), isEscaped) < 0 {
		return string(b)
	}
	return base64Blob{[]byte(b)}
}

func isEscaped(r rune) bool { return r < ' ' || r == '<' || r == '>' || r == '&' }

func (b *blob) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return json.Unmarshal(data, (*string)(b))
	}
	var encoded base64Blob
	err := json.Unmarshal(data, &encoded)
	*b = blob(encoded.Base64)
	return err
}

func formatDuration(d time.Duration) string {
	return fmt.Sprintf("%dms", (d+time.Millisecond/2)/time.Millisecond)
}

func jsonBody(fields arguments) string {
	body, err := json.Marshal(fields)
	if err != nil {
		panic(err) // arguments are strings, numbers and lists of them
	}
	return string(body)
}

func (r *request) encode(address, token string, known *view) *http.Request {
	query := url.Values{}
	for name, value := range r.query {
		query.Set(name, fmt.Sprint(value))
	}
	encoded := &http.Request{
		Method: r.method,
		// The scheme is the same with TLS, which the dialer adds.
		URL:    &url.URL{Scheme: "http", Host: address, Path: "/v1/" + r.path, RawQuery: query.Encode()},
		Header: http.Header{"Accept": {"application/json"}, "User-Agent": {"coord-go"}},
	}
	if r.stream {
		encoded.Header.Set("Accept", "text/event-stream")
	} else if r.bare {
		encoded.Header.Set("Accept", bareType)
	}
	if known != nil {
		encoded.Header.Set(clusterHeader, known.Cluster)
	}
	if token != "" {
		encoded.Header.Set("Authorization", "Bearer "+token)
	}
	if r.number != "" {
		encoded.Header.Set("Idempotency-Key", r.number)
	}
	if r.body != "" {
		encoded.Body, encoded.ContentLength = io.NopCloser(strings.NewReader(r.body)), int64(len(r.body))
	}
	return encoded
}

// A problem is the body of an error response.
type problem struct {
	Status       int
	Code         Code
	Message      string
	Outcome      Outcome
	Revision     uint64
	RetryAfterMs int64 `json:"retry_after_ms"`
}

func (p *problem) toError() *Error {
	return &Error{
		Code: p.Code, Outcome: p.Outcome, Message: p.Message, Revision: p.Revision,
		retryAfter: time.Duration(p.RetryAfterMs) * time.Millisecond,
		transient:  isTransient(p.Status),
	}
}

func isTransient(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// isResult reports whether a response has a result or a "not found".
func isResult(response *http.Response) bool {
	return response.StatusCode < 300 || response.StatusCode == http.StatusNotFound
}

// decode reads the body of a success into result, which may be nil.
func decode(address string, response *http.Response, body []byte, result any) *Error {
	if page, isPage := result.(*listPage); isPage {
		scanned, rest := cutObjects(string(body), `"items":[`, (*scanner).keyValue)
		page.scanned, body = scanned, []byte(rest)
	}
	isEmpty := response.StatusCode == http.StatusNoContent
	if (result == nil && (isEmpty || json.Valid(body))) || json.Unmarshal(body, result) == nil {
		return nil
	}
	return strangerError(address, response, body)
}

// decodeBare sets all but the key. It fails if a proxy has changed a header that it needs, or has encoded
// the body. Unlike JSON, a bare value does not show that it is cut short, so it needs a length or chunks.
func decodeBare(response *http.Response, body []byte, revision uint64, found *KeyValue) bool {
	header := response.Header
	intact := header.Get("Content-Encoding") == "" && (response.ContentLength >= 0 || response.TransferEncoding != nil)
	number := func(text string) uint64 {
		parsed, err := strconv.ParseUint(text, 10, 64)
		intact = intact && err == nil
		return parsed
	}
	found.Value, found.Version = body, number(header.Get("Coord-Version"))
	found.CreateRevision = number(header.Get("Coord-Create-Revision"))
	found.ModRevision = number(strings.Trim(header.Get("Etag"), `W/"`)) // a proxy may weaken the tag
	found.Lease = LeaseID(number("0" + header.Get("Coord-Lease")))      // absent without a lease
	found.Remaining = time.Duration(number("0"+header.Get("Coord-Remaining-Ms"))) * time.Millisecond
	return intact && found.CreateRevision <= found.ModRevision && found.ModRevision <= revision
}

func isTooLarge[T string | []byte](text T) bool {
	values, inString := 0, false
	for i := 0; i < len(text) && len(text) > valuesMax; i++ {
		if c := text[i]; c == '\\' {
			i++
		} else if c == '"' {
			inString = !inString
		} else if !inString && (c == ',' || c == '{' || c == '[') {
			values++
		}
	}
	return len(text) >= bodyBytesMax || values > valuesMax
}

func tooLargeError(address string) *Error {
	return newError(ErrRequestTooLarge, "the response of %s has over %d MiB, or over %d values", address, bodyBytesMax>>20, valuesMax)
}

// isFromMember is false for a proxy's page, which can have any status and any body.
func isFromMember(response *http.Response) bool { return response.Header.Get(clusterHeader) != "" }

// refusalIn returns nil for a member's success.
func refusalIn(address string, response *http.Response, body []byte) *Error {
	var refusal problem
	refusedFor := response.Header.Get("Coord-Refusal") // why this address refuses any request of the client
	switch {
	case isFromMember(response) && response.StatusCode < 300:
		return nil
	case isFromMember(response) && json.Unmarshal(body, &refusal) == nil && refusal.Code != "" && refusal.Outcome != "":
		err := refusal.toError()
		err.unwelcome = err.Code == ErrPermissionDenied && refusedFor == "host"
		return err
	case refusedFor == "tls": // the one response of a member that names no cluster
		return newError(ErrTLS, "%s accepts only TLS: give a login file (Config.Login, COORDCTL_LOGIN), "+
			"or a CA (Config.CAFile, COORDCTL_TLS_CA)", address)
	case isTransient(response.StatusCode) || response.StatusCode >= 500:
		page := networkError(ErrUnreachable, address, fmt.Errorf("a proxy answers %s", response.Status))
		page.stranger = true
		return page.inDoubt()
	}
	return strangerError(address, response, body)
}

// strangerError is for a response that says nothing about the request, like a lost connection.
func strangerError(address string, response *http.Response, body []byte) *Error {
	strange := newError(ErrConnectionLost, "%s answers %s with %.100q: is it a member's client port?",
		address, response.Status, body)
	strange.stranger, strange.transient = true, true
	return strange.inDoubt()
}

func (e *Error) inDoubt() *Error {
	e.Outcome = Unknown
	return e
}
