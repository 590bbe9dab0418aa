package exact

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Canonical returns a JSON text in a form that is the same for all texts with equal data: without spaces, with
// sorted fields, with as few escapes as possible, and with 1.50 and 15e-1 as 1.5. Of several fields with one name,
// the last stays. No number is rounded.
//
// Use it to compare encoded values, because clients and merges spell the same data differently. It returns an
// error for invalid JSON or Unicode, and for more than 100 levels of nesting.
func Canonical(value []byte) ([]byte, error) {
	value = bytes.TrimPrefix(value, []byte("\ufeff"))
	r := respeller{isCanonical: true}
	if !utf8.Valid(value) || !r.text(value, "") {
		return nil, errors.New("decode JSON: the value is invalid, or nested more than 100 deep")
	}
	return r.out, nil
}

// NewUnifier returns a function that gives equal data the same spelling in all of its values, in each
// json.RawMessage and json.Number. It inspects the type only once, so call it during the module's initialization.
//
// The function removes spaces and needless escapes. It sorts the fields of an object only if another one has them
// in a different order, and rewrites a number only if a field of the same name spells it differently. So values
// whose writers agree keep their order and their digits, and still equal the constants of the program.
//
// restore gives each json.RawMessage that a result has taken from the values the spelling of its writer again, on
// which a checksum or a signature may depend.
func NewUnifier[T any]() func(values []T) (restore func(result T) T) {
	visit := visitorFor(reflect.TypeFor[[]T]())
	return func(values []T) func(T) T {
		if visit == nil {
			return func(result T) T { return result }
		}
		r := respeller{orders: map[string]string{}, agreed: map[string]bool{}, numbers: map[namedNumber]string{}, respelled: map[*byte]respelling{}}
		// A pass may find a disagreement with a part that it has already written. The third pass finds none.
		for r.hasLearned = true; r.hasLearned; {
			r.hasLearned, r.seen = false, nil
			visit(&r, reflect.ValueOf(values), "")
		}
		return func(result T) T {
			results := []T{result}
			if len(r.respelled) > 0 {
				visit(&respeller{isRestoring: true, respelled: r.respelled}, reflect.ValueOf(results), "")
			}
			return results[0]
		}
	}
}

// disputed takes the place of a spelling once a second one has been seen.
const disputed = ""

// namedNumber is the canonical text of a number, and the name of its field. Without the name, a price of 1.0
// would become 1 because some count is 1.
type namedNumber struct{ name, number string }

// respeller rewrites JSON texts.
type respeller struct {
	// isCanonical sorts all objects and rewrites all numbers. The maps are then nil.
	isCanonical bool
	// isRestoring makes a visitor undo the rewrites in respelled.
	isRestoring bool
	respelled   map[*byte]respelling
	// orders has the order of fields that was seen for each set of names. agreed has those that are not disputed,
	// which saves sorting the names of most objects.
	orders map[string]string
	agreed map[string]bool
	// numbers has the spellings that were seen and are not canonical.
	numbers    map[namedNumber]string
	hasLearned bool

	seen    map[any]bool // pointers, which an UnmarshalJSON method may link in a cycle
	out     []byte
	members []member // a stack, for all open objects
}

// member is a field of an object, with the position of its name and value in respeller.out.
type member struct {
	name       string
	start, end int
}

// text rewrites a whole text into r.out. name is that of the field that holds it.
func (r *respeller) text(value json.RawMessage, name string) bool {
	s := scanner{text: string(value)}
	r.out, r.members = r.out[:0], r.members[:0]
	if !r.value(&s, name) {
		return false
	}
	s.peek()
	return s.at == len(s.text)
}

func (r *respeller) value(s *scanner, name string) bool {
	switch s.peek() {
	case '{':
		return r.object(s)
	case '[':
		r.out = append(r.out, '[')
		start := len(r.out)
		ok := s.sequence('[', ']', func() bool {
			r.separate(start)
			return r.value(s, name)
		})
		r.out = append(r.out, ']')
		return ok
	case '"':
		_, ok := r.string(s)
		return ok
	case 't', 'f', 'n':
		start := s.at
		ok := s.skipValid()
		r.out = append(r.out, s.text[start:s.at]...)
		return ok
	}
	number := s.number()
	if number == "" {
		return false
	}
	r.out = append(r.out, r.number(number, name)...)
	return true
}

// separate appends a comma, unless the array or object that starts at start is still empty.
func (r *respeller) separate(start int) {
	if len(r.out) > start {
		r.out = append(r.out, ',')
	}
}

func (r *respeller) object(s *scanner) bool {
	r.out = append(r.out, '{')
	start, first := len(r.out), len(r.members)
	ok := s.sequence('{', '}', func() bool {
		r.separate(start)
		from := len(r.out)
		name, ok := r.string(s)
		r.out = append(r.out, ':')
		ok = ok && s.take(':') && r.value(s, name)
		r.members = append(r.members, member{name, from, len(r.out)})
		return ok
	})
	if members := r.members[first:]; ok && len(members) > 1 {
		r.order(members, start)
	}
	r.members = r.members[:first]
	r.out = append(r.out, '}')
	return ok
}

// order sorts the members at the end of r.out, which begin at start, if their order is disputed.
func (r *respeller) order(members []member, start int) {
	var written string
	if !r.isCanonical {
		names := r.namesOf(members)
		if r.agreed[string(names)] {
			return
		}
		written = string(names)
	}
	// The later of two fields with one name comes first, so that it is the one that stays.
	byName := func(a, b member) int {
		if order := strings.Compare(a.name, b.name); order != 0 {
			return order
		}
		return b.start - a.start
	}
	wasSorted := slices.IsSortedFunc(members, byName)
	names := written
	if !wasSorted {
		slices.SortFunc(members, byName)
		count := len(members)
		members = slices.CompactFunc(members, func(a, b member) bool { return a.name == b.name })
		if len(members) < count {
			written = disputed
		}
		if !r.isCanonical {
			names = string(r.namesOf(members))
		}
	}
	mustSort := r.isCanonical || r.isOrderDisputed(names, written)
	if wasSorted || !mustSort {
		return
	}
	end := len(r.out)
	for _, m := range members {
		r.separate(end)
		r.out = append(r.out, r.out[m.start:m.end]...)
	}
	r.out = append(r.out[:start], r.out[end:]...)
}

// namesOf joins the names with a byte that UTF-8 does not have. The result is in the space after r.out.
func (r *respeller) namesOf(members []member) []byte {
	end := len(r.out)
	for _, m := range members {
		r.out = append(append(r.out, m.name...), 0xff)
	}
	names := r.out[end:]
	r.out = r.out[:end]
	return names
}

// isOrderDisputed notes the order in which some names were written.
func (r *respeller) isOrderDisputed(names, written string) bool {
	known, isKnown := r.orders[names]
	switch {
	case !isKnown:
		known = written
		r.orders[names], r.agreed[known] = known, true
	case known != written && known != disputed:
		delete(r.agreed, known)
		known = disputed
		r.orders[names], r.hasLearned = known, true
	}
	return known == disputed
}

// string copies a string, with the escapes of JSON.stringify, and returns its text.
func (r *respeller) string(s *scanner) (string, bool) {
	s.peek()
	start, before := s.at, s.optionalEscapes
	text, ok := s.string()
	if s.optionalEscapes == before {
		r.out = append(r.out, s.text[start:s.at]...)
		return text, ok
	}
	const hex = "0123456789abcdef"
	out := append(r.out, '"')
	for i := range len(text) {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' {
			out = append(out, c)
		} else if k := strings.IndexByte(escapedBytes, c); k >= 0 {
			out = append(out, '\\', escapeLetters[k])
		} else {
			out = append(out, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	r.out = append(out, '"')
	return text, ok
}

// number notes the spelling of a valid number, and returns the one to write.
func (r *respeller) number(written, name string) string {
	canonical := canonicalNumber(written)
	if r.isCanonical || (canonical == written && len(r.numbers) == 0) {
		return canonical
	}
	key := namedNumber{name, canonical}
	switch known, isKnown := r.numbers[key]; {
	case !isKnown && written != canonical:
		r.numbers[key], r.hasLearned = written, true
	case isKnown && known == disputed:
		return canonical
	case isKnown && known != written:
		r.numbers[key], r.hasLearned = disputed, true
		return canonical
	}
	return written
}

// maxPlainZeros is the number of zeros up to which a canonical number has no exponent.
const maxPlainZeros = 20

// canonicalNumber returns one text for all valid numbers with the same value.
func canonicalNumber(number string) string {
	mantissa, exponent, hasFraction := number, int64(0), false
	for i := range len(number) {
		switch number[i] {
		case '.':
			hasFraction = true
		case 'e', 'E':
			var err error
			if exponent, err = strconv.ParseInt(number[i+1:], 10, 32); err != nil {
				return number // no program computes with it
			}
			mantissa = number[:i]
		}
	}
	hasNeedlessZero := (hasFraction && number[len(number)-1] == '0') || number == "-0"
	if len(mantissa) == len(number) && !hasNeedlessZero && len(number) <= maxPlainZeros {
		return number
	}
	mantissa, isNegative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(padded, "0")
	exponent += int64(len(padded) - len(digits) - len(fraction))
	switch point := int64(len(digits)) + exponent; {
	case digits == "":
		return "0"
	case exponent > maxPlainZeros || -point > maxPlainZeros:
		digits += "e" + strconv.FormatInt(exponent, 10)
	case exponent >= 0:
		digits += strings.Repeat("0", int(exponent))
	case point > 0:
		digits = digits[:point] + "." + digits[point:]
	default:
		digits = "0." + strings.Repeat("0", int(-point)) + digits
	}
	if isNegative {
		return "-" + digits
	}
	return digits
}
