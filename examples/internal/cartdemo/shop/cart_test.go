package shop

import (
	"reflect"
	"testing"
)

func TestPlus(t *testing.T) {
	for _, c := range []struct {
		before   Cart
		sku      string
		quantity int64
		want     string
	}{
		{nil, "a", 2, `{"items":{"a":2}}`},
		{Cart{"b": 1}, "a", 2, `{"items":{"a":2,"b":1}}`},
		{Cart{"a": 3}, "a", 2, `{"items":{"a":5}}`},
		{Cart{"a": 3}, "a", -2, `{"items":{"a":1}}`},
		{Cart{"a": 3}, "a", -4, `{"items":{"a":0}}`},
		{Cart{}, "a", -1, `{"items":{"a":0}}`},
		{Cart{"a": maxQuantity}, "a", 1, `{"items":{"a":9007199254740991}}`},
		{Cart{}, "<&>", 0, `{"items":{"<&>":0}}`},
	} {
		got, err := c.before.Plus(c.sku, c.quantity).Encode()
		if err != nil || string(got) != c.want {
			t.Errorf("%v plus %d %s: got %s, %v, want %s", c.before, c.quantity, c.sku, got, err, c.want)
		}
	}
}

func TestPlusDoesNotMutate(t *testing.T) {
	c := Cart{"a": 1}
	c.Plus("a", 5)
	if c["a"] != 1 {
		t.Errorf("got %v", c)
	}
}

func TestParseCart(t *testing.T) {
	if c, err := ParseCart([]byte(`{"items":{}}`)); err != nil || len(c) != 0 {
		t.Errorf("got %v, %v", c, err)
	}
	for _, bad := range []string{``, `{}`, `null`, `[]`, `{"items":[]}`, `{"items":{"a":1.5}}`, `{"items":null}`} {
		if c, err := ParseCart([]byte(bad)); err == nil || !isPermanent(err) {
			t.Errorf("%s: got %v, %v", bad, c, err)
		}
	}
}

func TestMissing(t *testing.T) {
	c := Cart{"a": 1, "gone": 0}
	got := c.Missing(map[string]bool{"z": true, "gone": true, "a": true, "b": true})
	if want := []string{"b", "z"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := c.Missing(nil); got != nil {
		t.Errorf("got %v", got)
	}
}
