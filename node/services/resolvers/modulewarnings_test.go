package resolvers

import "testing"

func TestExportsValidate(t *testing.T) {
	for script, want := range map[string]bool{
		"export function validate(v) {}":            true,
		"f();export const validate=v=>{}":           true,
		"export {\r\n  merge3,\r\n  validate\r\n}":  true,
		"export{a as validate,b as merge3}":         true,
		"export function validateOperation(op) {}":  false,
		"export { validate as check }":              false,
		"export { merge3 }; const o = { validate }": false,
	} {
		if got := exportsValidate([]byte(script)); got != want {
			t.Errorf("%q: got %t, want %t", script, got, want)
		}
	}
}
