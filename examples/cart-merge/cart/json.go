package cart

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// The text before and after the items of an encoded cart.
const (
	prefix = `{"items":{`
	suffix = `}}`
)

// encode returns the canonical encoding of a cart: sorted SKUs, no spaces. Replicas compare bytes,
// so two encodings of the same cart would be two values.
func (c cart) encode() ([]byte, error) {
	out := append(make([]byte, 0, 16*(len(c)+1)), prefix...)
	for i, it := range c {
		if it.quantity > maxQuantity {
			return nil, fmt.Errorf("the sum of %q is more than %d", it.sku, uint64(maxQuantity))
		}
		if i > 0 {
			out = append(out, ',')
		}
		if plainLength(it.sku) == len(it.sku) {
			out = append(append(append(out, '"'), it.sku...), '"')
		} else {
			var quoted bytes.Buffer
			e := json.NewEncoder(&quoted)
			e.SetEscapeHTML(false)
			if err := e.Encode(it.sku); err != nil {
				return nil, fmt.Errorf("encode cart: %w", err)
			}
			out = append(out, bytes.TrimSpace(quoted.Bytes())...)
		}
		out = strconv.AppendInt(append(out, ':'), it.quantity, 10)
	}
	return append(out, suffix...), nil
}

// plainLength returns the number of leading bytes of s that are ASCII and need no escape in JSON.
func plainLength(s string) int {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}

// parseCart decodes a cart. It refuses anything that it does not fully understand: guessing could
// drop data, whereas after a failed merge the store keeps all versions.
func parseCart(text []byte) (cart, error) {
	if c, ok := parsePlain(string(text)); ok {
		return c.sorted()
	}
	return parseGeneral(text)
}

// parsePlain is a fast path for carts as programs write them: no escapes, and quantities in plain
// digits. Without it, encoding/json takes most of the time of a merge.
func parsePlain(s string) (c cart, ok bool) {
	if s, ok = cutTokens(s, "{", `"items"`, ":", "{"); !ok {
		return nil, false
	}
	c = make(cart, 0, len(s)/8)
	for hasMore := !strings.HasPrefix(s, "}"); hasMore; s, hasMore = cutByte(s, ',') {
		if s, ok = cutByte(s, '"'); !ok {
			return nil, false
		}
		it := item{sku: s[:plainLength(s)]}
		s = s[len(it.sku):]
		if s == "" || s[0] != '"' {
			return nil, false
		}
		if s, ok = cutByte(s[1:], ':'); !ok {
			return nil, false
		}
		s = skipSpace(s)
		digits := 0
		for ; digits < len(s) && '0' <= s[digits] && s[digits] <= '9'; digits++ {
			it.quantity = 10*it.quantity + int64(s[digits]-'0')
		}
		if digits == 0 || digits >= maxDigits || (digits > 1 && s[0] == '0') {
			return nil, false
		}
		c, s = append(c, it), s[digits:]
	}
	s, ok = cutTokens(s, "}", "}")
	return c, ok && s == ""
}

// cutTokens removes the tokens from the start of s, with the white space around them.
func cutTokens(s string, tokens ...string) (rest string, ok bool) {
	for _, token := range tokens {
		if s, ok = strings.CutPrefix(skipSpace(s), token); !ok {
			return "", false
		}
	}
	return skipSpace(s), true
}

// cutByte removes white space from the start of s, and then c if that follows.
func cutByte(s string, c byte) (rest string, ok bool) {
	s = skipSpace(s)
	if s != "" && s[0] == c {
		return s[1:], true
	}
	return s, false
}

func skipSpace(s string) string {
	for s != "" && s[0] <= ' ' && (s[0] == ' ' || s[0] == '\n' || s[0] == '\t' || s[0] == '\r') {
		s = s[1:]
	}
	return s
}

// parseGeneral decodes a cart in any valid JSON encoding.
func parseGeneral(text []byte) (cart, error) {
	d := newDecoder(text)
	if err := expect(d, json.Delim('{'), "items"); err != nil {
		return nil, fmt.Errorf("not a cart: %w", err)
	}
	c, err := parseStoredItems(d)
	if err != nil {
		return nil, err
	}
	if err := expectEnd(d); err != nil {
		return nil, fmt.Errorf("not a cart: %w", err)
	}
	return c, nil
}

func newDecoder(text []byte) *json.Decoder {
	text = bytes.TrimPrefix(text, []byte("\ufeff")) // some editors write a byte order mark
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d
}

// parseStoredItems is like parseItems, but also accepts null and [], which Go and PHP write for an empty map.
func parseStoredItems(d *json.Decoder) (cart, error) {
	switch start, err := d.Token(); {
	case err != nil:
		return nil, fmt.Errorf("items: %w", err)
	case start == nil:
		return nil, nil
	case start == json.Delim('[') && !d.More():
		return nil, expect(d, json.Delim(']'))
	case start != json.Delim('{'):
		return nil, fmt.Errorf("items must be an object, not %v", start)
	}
	return parseQuantities(d)
}

// parseItems reads an object that maps SKUs to quantities.
func parseItems(d *json.Decoder) (cart, error) {
	if err := expect(d, json.Delim('{')); err != nil {
		return nil, fmt.Errorf("items: %w", err)
	}
	return parseQuantities(d)
}

// parseQuantities reads the rest of such an object, after its opening brace.
func parseQuantities(d *json.Decoder) (cart, error) {
	var c cart
	for d.More() {
		sku, err := parseSKU(d)
		if err != nil {
			return nil, err
		}
		value, err := d.Token()
		if err != nil {
			return nil, fmt.Errorf("quantity of %q: %w", sku, err)
		}
		number, ok := value.(json.Number)
		if !ok {
			return nil, fmt.Errorf("quantity of %q must be a number", sku)
		}
		quantity, ok := integer(number.String())
		if !ok || quantity > maxQuantity {
			return nil, fmt.Errorf("quantity of %q must be an integer from 0 to %d", sku, uint64(maxQuantity))
		}
		c = append(c, item{sku, int64(quantity)})
	}
	if err := expect(d, json.Delim('}')); err != nil {
		return nil, fmt.Errorf("items: %w", err)
	}
	return c.sorted()
}

func parseSKU(d *json.Decoder) (string, error) {
	token, err := d.Token()
	if err != nil {
		return "", fmt.Errorf("read SKU: %w", err)
	}
	sku, ok := token.(string)
	if !ok {
		return "", fmt.Errorf("a SKU must be a string, not %v", token)
	}
	// The decoder replaces invalid text with this rune, so two different SKUs could look the same.
	if strings.ContainsRune(sku, utf8.RuneError) {
		return "", fmt.Errorf("SKU %q is not valid UTF-8", sku)
	}
	return sku, nil
}

// sorted sorts c in place and refuses duplicate SKUs. Most carts are sorted already.
func (c cart) sorted() (cart, error) {
	for i := 1; i < len(c); i++ {
		switch order := strings.Compare(c[i-1].sku, c[i].sku); {
		case order == 0:
			return nil, fmt.Errorf("SKU %q is there twice", c[i].sku)
		case order > 0:
			slices.SortFunc(c, func(a, b item) int { return strings.Compare(a.sku, b.sku) })
			return c.sorted()
		}
	}
	return c, nil
}

// integer reads a JSON number that is a whole one, however it is spelled: 3, 3.0 or 0.3e1.
func integer(number string) (uint64, bool) {
	mantissa, exponent, hasExponent := strings.Cut(strings.ToLower(number), "e")
	shift := 0
	if hasExponent {
		shift, _ = strconv.Atoi(exponent)      // of one that no int can hold, the nearest int
		shift = max(-1<<30, min(shift, 1<<30)) // more digits than a cart can have, and sums do not overflow
	}
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(mantissa, "-"), ".")
	digits, point := strings.TrimRight(whole+fraction, "0"), len(whole)+shift
	significant := strings.TrimLeft(digits, "0")
	if significant == "" {
		return 0, true
	}
	missing := point - len(digits) // zeros
	if mantissa[0] == '-' || missing < 0 || len(significant)+missing > maxDigits {
		return 0, false
	}
	n, err := strconv.ParseUint(significant+strings.Repeat("0", missing), 10, 64)
	return n, err == nil
}

// expect consumes the given tokens.
func expect(d *json.Decoder, tokens ...json.Token) error {
	for _, want := range tokens {
		got, err := d.Token()
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("want %v, not %v", want, got)
		}
	}
	return nil
}

// expectEnd consumes the closing brace of a document.
func expectEnd(d *json.Decoder) error {
	if err := expect(d, json.Delim('}')); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected text after the closing brace")
	}
	return nil
}
