package coord

import (
	"encoding/base64"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A scanner reads keys in the exact form that members write, and fails at any other. encoding/json
// takes several times as long, because it passes over each byte twice and finds fields by reflection.
type scanner struct {
	rest   string
	failed bool
}

// cutObjects removes the objects that it can read from the start of an array in text. The rest is
// for encoding/json, which thus gets any field that a later release adds.
func cutObjects[T any](text, opening string, read func(*scanner) T) (objects []T, rest string) {
	s := &scanner{rest: text}
	s.until(opening)
	head, tail := text[:len(text)-len(s.rest)], s.rest
	for s.take("{") {
		object := read(s)
		if s.failed || !(s.take("},") || s.take("}")) {
			break
		}
		objects, tail = append(objects, object), s.rest
	}
	return objects, head + tail
}

func (s *scanner) event() Event {
	deleted := !s.take(`"type":"put",`) && s.take(`"type":"delete",`)
	event := Event{KeyValue: s.keyValue(), Deleted: deleted}
	if s.take(`,"previous":{`) {
		previous := s.keyValue()
		event.Previous, s.failed = &previous, s.failed || !s.take("}")
	}
	s.take(`,"previous":null`)
	s.take(`,"listed":true`)
	return event
}

// keyValue can search for the names, because each quote in a key or value is escaped.
func (s *scanner) keyValue() KeyValue {
	s.failed = s.failed || !s.take(`"key":`)
	key, value, hasValue := strings.Cut(s.until(`,"create_revision":`), `,"value":`)
	if !hasValue {
		value = `""`
	}
	found := KeyValue{string(s.blob(key)), s.blob(value), s.number(`,"mod_revision":`), s.number(`,"version":`),
		s.number(`,"lease":"`), LeaseID(s.number(`"`)), 0}
	if s.take(`,"remaining_ms":`) {
		after := strings.TrimLeft(s.rest, "0123456789") // a comma or a brace may follow
		ms, err := strconv.ParseUint(s.rest[:len(s.rest)-len(after)], 10, 64)
		found.Remaining, s.rest, s.failed = time.Duration(ms)*time.Millisecond, after, s.failed || err != nil
	}
	return found
}

func (s *scanner) blob(text string) []byte {
	if digits := strings.TrimPrefix(text, `{"base64":"`); len(digits) < len(text) {
		decoded, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(digits, `"}`))
		s.failed = s.failed || err != nil
		return decoded
	}
	s.failed = s.failed || !strings.HasPrefix(text, `"`) || !utf8.ValidString(text)
	decoded := make([]byte, 0, clamp(len(text)-5*strings.Count(text, `\u00`), 0, len(text)))
	for text = strings.TrimPrefix(text, `"`); text != `"` && !s.failed; {
		plain := 0
		for plain < len(text) && text[plain] != '\\' && text[plain] != '"' {
			plain++
		}
		if decoded, text = append(decoded, text[:plain]...), text[plain:]; text != `"` {
			char, _, tail, err := strconv.UnquoteChar(text, '"') // it fails at \/ and at surrogates
			decoded, text, s.failed = utf8.AppendRune(decoded, char), tail, err != nil
		}
	}
	return decoded
}

func (s *scanner) number(end string) uint64 {
	number, err := strconv.ParseUint(s.until(end), 10, 64)
	s.failed = s.failed || err != nil
	return number
}

func (s *scanner) until(end string) (before string) {
	before, s.rest, _ = strings.Cut(s.rest, end)
	return before
}

func (s *scanner) take(token string) bool {
	size := len(s.rest)
	s.rest = strings.TrimPrefix(s.rest, token)
	return len(s.rest) < size
}
