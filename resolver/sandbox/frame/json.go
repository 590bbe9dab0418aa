package frame

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// JSONResponseBytes returns the maximum size of a JSON response with a value of valueBytes. It
// allows extra space for a long message and whitespace.
func JSONResponseBytes(valueBytes int) int {
	return base64.StdEncoding.EncodedLen(valueBytes) + 64<<10
}

// AppendJSONRequest appends the request of the command form to dst. The ancestor, if any, is a field of
// its own. Equal requests give equal bytes.
func AppendJSONRequest(dst []byte, r Request) []byte {
	dst = append(dst, `{"keyspace":`...)
	dst = appendString(dst, r.Keyspace)
	dst = append(dst, `,"key_base64":"`...)
	dst = base64.StdEncoding.AppendEncode(dst, r.Key)
	dst = append(dst, '"')
	siblings := r.Siblings
	if len(siblings) > 0 && siblings[0].Ancestor {
		dst = appendSibling(append(dst, `,"ancestor":`...), siblings[0])
		siblings = siblings[1:]
	}
	if r.New {
		dst = append(dst, `,"new":true`...)
	}
	dst = append(dst, `,"siblings":[`...)
	for i, s := range siblings {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendSibling(dst, s)
	}
	return append(dst, "]}\n"...)
}

func appendSibling(dst []byte, s Sibling) []byte {
	dst = append(dst, `{"value_base64":"`...)
	dst = base64.StdEncoding.AppendEncode(dst, s.Value)
	dst = appendString(append(dst, `","content_type":`...), s.ContentType)
	dst = strconv.AppendUint(append(dst, `,"time_ms":`...), s.TimeMs, 10)
	dst = strconv.AppendBool(append(dst, `,"deleted":`...), s.Deleted)
	return append(dst, '}')
}

// appendString appends s as a JSON string. Invalid UTF-8 becomes U+FFFD.
func appendString(dst []byte, s string) []byte {
	if needsNoEscaping(s) {
		return append(append(append(dst, '"'), s...), '"')
	}
	b, err := json.Marshal(s)
	if err != nil {
		panic(err) // a string always has an encoding
	}
	return append(dst, b...)
}

// needsNoEscaping reports whether s is ASCII that encoding/json would not escape.
func needsNoEscaping(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ', c >= utf8.RuneSelf, c == '"', c == '\\', c == '<', c == '>', c == '&':
			return false
		}
	}
	return true
}

// statusOf parses a status of the command form.
func statusOf(name string) (Status, bool) {
	switch name {
	case "value":
		return StatusValue, true
	case "deleted":
		return StatusDeleted, true
	case "keep":
		return StatusKeep, true
	case "error":
		return StatusError, true
	}
	return 0, false
}

// DecodeJSONResponse decodes a command-form response, which must be exactly one JSON object. Each
// of the four known fields may appear once, as a string or null (absent). Status "value" requires a
// value. The errors are those of DecodeResponse.
func DecodeJSONResponse(b []byte, maxBytes int) (Response, error) {
	return DecodeJSONAnswer(b, nil, maxBytes)
}

// DecodeJSONAnswer is like DecodeJSONResponse, but saves an allocation: if the response has the same
// content type as a sibling, it reuses that sibling's string.
func DecodeJSONAnswer(b []byte, siblings []Sibling, maxBytes int) (Response, error) {
	if len(b) > JSONResponseBytes(maxBytes) {
		return Response{}, fmt.Errorf("%w: response of %d bytes", ErrOversize, len(b))
	}
	f, err := stringFields(b)
	if err != nil {
		return Response{}, err
	}
	if !f[fieldStatus].present {
		return Response{}, fmt.Errorf("%w: no status", ErrMalformed)
	}
	r, ok := Response{}, false
	if r.Status, ok = statusOf(string(f[fieldStatus].text)); !ok {
		return Response{}, fmt.Errorf("%w: unknown status %.40q", ErrMalformed, f[fieldStatus].text)
	}
	if r.ContentType = contentTypeOf(f[fieldContentType].text, siblings); !validContentType(r.ContentType) {
		return Response{}, fmt.Errorf("%w: content type is longer than %d bytes or not printable ASCII", ErrMalformed, maxContentTypeBytes)
	}
	switch r.Status {
	case StatusValue:
		if !f[fieldValue].present {
			return Response{}, fmt.Errorf("%w: status value without value_base64", ErrMalformed)
		}
		if r.Payload, err = decodeValue(f[fieldValue].text, maxBytes); err != nil {
			return Response{}, err
		}
		return r, nil
	case StatusError:
		message := f[fieldMessage].text
		r.Payload = append([]byte{}, message[:min(len(message), MaxMessageBytes)]...)
	}
	if len(f[fieldValue].text) > 0 {
		return Response{}, fmt.Errorf("%w: status %s with a value", ErrMalformed, f[fieldStatus].text)
	}
	return r, nil
}

func decodeValue(text []byte, maxBytes int) ([]byte, error) {
	payload, err := base64.StdEncoding.Strict().AppendDecode(make([]byte, 0, base64.StdEncoding.DecodedLen(len(text))), text)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: value_base64: %w", ErrMalformed, err)
	case len(payload) > maxBytes:
		return nil, fmt.Errorf("%w: value of %d bytes, limit %d", ErrOversize, len(payload), maxBytes)
	}
	return payload, nil
}

// The known fields of a response.
const (
	fieldStatus = iota
	fieldValue
	fieldContentType
	fieldMessage
	fieldCount
)

// fieldOf returns the number of a field, or -1.
func fieldOf(name []byte) int {
	switch string(name) {
	case "status":
		return fieldStatus
	case "value_base64":
		return fieldValue
	case "content_type":
		return fieldContentType
	case "message":
		return fieldMessage
	}
	return -1
}

// field is a decoded response field. text may alias the response.
type field struct {
	text          []byte
	seen, present bool // present means seen and not null
}

// stringFields decodes an object of known string fields. encoding/json is too lenient: it accepts
// names in any case, duplicate fields and trailing data.
func stringFields(b []byte) (fields [fieldCount]field, err error) {
	if !utf8.Valid(b) {
		return fields, fmt.Errorf("%w: not UTF-8", ErrMalformed)
	}
	t := jsonText(b)
	if !t.take('{') {
		return fields, fmt.Errorf("%w: not a JSON object", ErrMalformed)
	}
	for more := !t.take('}'); more; {
		name, ok := t.takeString()
		if !ok || !t.take(':') {
			return fields, fmt.Errorf("%w: not JSON", ErrMalformed)
		}
		i := fieldOf(name)
		switch {
		case i < 0:
			return fields, fmt.Errorf("%w: unknown field %.40q", ErrMalformed, name)
		case fields[i].seen:
			return fields, fmt.Errorf("%w: field %s appears twice", ErrMalformed, name)
		}
		fields[i].seen = true
		if fields[i].text, fields[i].present = t.takeString(); !fields[i].present && !t.takeNull() {
			return fields, fmt.Errorf("%w: field %s is not a string", ErrMalformed, name)
		}
		if more = t.take(','); !more && !t.take('}') {
			return fields, fmt.Errorf("%w: not JSON", ErrMalformed)
		}
	}
	t.skipSpace()
	if len(t) > 0 {
		return fields, fmt.Errorf("%w: unexpected data after the object", ErrMalformed)
	}
	return fields, nil
}

// jsonText is the unread part of the input.
type jsonText []byte

func (t *jsonText) skipSpace() {
	for len(*t) > 0 {
		switch (*t)[0] {
		case ' ', '\t', '\n', '\r':
			*t = (*t)[1:]
		default:
			return
		}
	}
}

// take consumes c if it is the next token.
func (t *jsonText) take(c byte) bool {
	t.skipSpace()
	if len(*t) == 0 || (*t)[0] != c {
		return false
	}
	*t = (*t)[1:]
	return true
}

func (t *jsonText) takeNull() bool {
	t.skipSpace()
	rest, ok := bytes.CutPrefix(*t, []byte("null"))
	*t = rest
	return ok
}

// takeString consumes and decodes a string. The result aliases the input if it has no escapes.
func (t *jsonText) takeString() ([]byte, bool) {
	t.skipSpace()
	b := *t
	if len(b) == 0 || b[0] != '"' {
		return nil, false
	}
	plain := true
	for i := 1; i < len(b); i++ {
		switch c := b[i]; {
		case c == '"':
			*t = b[i+1:]
			if plain {
				return b[1:i], true
			}
			var s string
			err := json.Unmarshal(b[:i+1], &s)
			return []byte(s), err == nil
		case c == '\\':
			plain = false
			i++
		case c < ' ':
			return nil, false
		}
	}
	return nil, false
}
