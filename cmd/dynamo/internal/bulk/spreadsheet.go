package bulk

// A spreadsheet takes every cell that looks like a number for one, and saves it in its own spelling, also if nobody
// has edited it: 01061 becomes 1061, and 112233445566778891 becomes 1.12233445566779E+017.

import (
	"cmp"
	"encoding/json"
	"math/big"
	"strconv"
	"strings"
)

const (
	// maxNumberBytes and maxExponent bound the arithmetic on a cell. A spreadsheet's numbers are float64.
	maxNumberBytes = 400
	maxExponent    = 400
	// A spreadsheet shows at least this many digits of a number with an exponent, and of a long fraction without one.
	// A number that is rounded further, as from 19.99 to 20, has been edited.
	minMantissaDigits = 3
	minFractionDigits = 10
)

// isRespelled reports whether the cell text is what a spreadsheet can make of another cell, before: the same number or
// boolean in another spelling, or that number rounded. decimal is the file's decimal separator, or 0 for a point.
func isRespelled(before, text string, decimal rune) bool {
	if isBoolean(before) {
		return before != text && strings.ToUpper(before) == text
	}
	if before == text || len(before) > maxNumberBytes || len(text) > maxNumberBytes {
		return false
	}
	afterZero, hasZero := strings.CutPrefix(strings.TrimPrefix(text, "-"), "0")
	if strings.HasPrefix(text, "+") || (hasZero && startsWithDigit(afterZero)) {
		return false // a spreadsheet adds no plus sign or leading zero
	}
	was, _ := parseNumber(strings.TrimSpace(before), '.')
	if was == "" && decimal == ',' {
		was, _ = parseNumber(strings.TrimSpace(before), ',')
	}
	// A file with semicolons can have decimal points too.
	withPoint, _ := parseNumber(text, '.')
	if decimal != ',' {
		return isRounded(was, withPoint)
	}
	withComma, _ := parseNumber(text, ',')
	return isRounded(was, withComma) || (!strings.Contains(text, ",") && isRounded(was, withPoint))
}

// isRounded reports whether shown equals was, or is was rounded as a spreadsheet does. Either may be empty.
func isRounded(was, shown json.Number) bool {
	stored, isNumber := splitNumber(string(was))
	cell, isCellNumber := splitNumber(string(shown))
	if !isNumber || !isCellNumber {
		return false
	}
	if cell.value.Sign() == 0 {
		return stored.value.Sign() == 0
	}
	difference := new(big.Rat).Sub(stored.value, cell.value)
	difference.Abs(difference)

	// The digits after the 15th are rounded or cut off.
	unit := powerOfTen(stored.first - maxExactDigits + 1)
	if difference.Cmp(unit) < 0 && new(big.Rat).Quo(cell.value, unit).IsInt() {
		return true
	}
	var last int // the power of ten to which the cell may be rounded
	switch {
	case strings.Contains(string(shown), "E"):
		last = min(cell.last, cell.first-minMantissaDigits+1)
	case stored.value.IsInt():
		return difference.Sign() == 0
	default:
		last = min(cell.last, max(cell.first, 0)-minFractionDigits+1)
	}
	return difference.Add(difference, difference).Cmp(powerOfTen(last)) <= 0
}

func startsWithDigit(text string) bool { return text != "" && isDigit(text[0]) }

// writtenNumber is a number with the powers of ten of its first significant digit and of its last digit.
type writtenNumber struct {
	value       *big.Rat
	first, last int
}

// splitNumber takes a JSON number, or "".
func splitNumber(text string) (n writtenNumber, ok bool) {
	mantissa, exponentText, _ := strings.Cut(strings.ToUpper(text), "E")
	exponent, err := strconv.Atoi(cmp.Or(exponentText, "0"))
	if err != nil || exponent < -maxExponent || exponent > maxExponent {
		return n, false
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	n.last = exponent - len(fraction)
	n.first = n.last + len(strings.TrimLeft(whole+fraction, "-0")) - 1
	n.value, ok = new(big.Rat).SetString(text)
	return n, ok
}

func powerOfTen(n int) *big.Rat {
	power, _ := new(big.Rat).SetString("1e" + strconv.Itoa(n)) // splitNumber has bounded n
	return power
}

// looksRounded reports whether text is a number that a spreadsheet has shortened, such as 1.23457E+17 or 1.2E-05.
// Labels such as 2E-14, and numbers as programs write them, such as 2.5e-05, are not.
func looksRounded(text string) bool {
	i := indexOfExponent(text)
	if i < 0 || len(text) < i+len("E+1") || strings.Trim(text[i+2:], "0123456789") != "" {
		return false
	}
	whole, fraction, hasFraction := strings.Cut(strings.Replace(strings.TrimPrefix(text[:i], "-"), ",", ".", 1), ".")
	isSmall := hasFraction && text[i:i+2] == "E-"
	return len(whole) == 1 && strings.Trim(whole+fraction, "0123456789") == "" && (text[i+1] == '+' || isSmall)
}

// isFragileKey reports whether a spreadsheet would save key as another number.
func isFragileKey(key string) bool {
	number, isNumber := parseNumber(strings.TrimSpace(key), '.')
	hasLastZero := strings.Contains(key, ".") && strings.HasSuffix(key, "0")
	isPlain := string(number) == key && len(key) <= maxExactDigits && !hasLastZero && !strings.ContainsAny(key, "eE")
	return isNumber && !isPlain && !isFormula(key)
}
