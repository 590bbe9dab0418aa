package laws

import "bytes"

// EqualJSON reports whether a and b are equal JSON values. As in the law check, white space, the order
// of fields and the encoding of strings and numbers do not matter. It is false if either is not JSON.
func EqualJSON(a, b []byte) bool { return equalJSON(a, b, decimal) }

func equalJSON(a, b []byte, number func(string) string) bool {
	x, err := parseLarge(a)
	if err != nil {
		return false
	}
	y, err := parseLarge(b)
	if err != nil {
		return false
	}
	return bytes.Equal(x.normalize(number).append(nil), y.normalize(number).append(nil))
}
