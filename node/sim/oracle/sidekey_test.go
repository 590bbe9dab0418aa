package oracle

import (
	"net/http"
	"strings"
	"testing"
)

func TestSideKeyCheck(t *testing.T) {
	k := &sideKey{kind: saves, sideLedger: sideLedger{entries: []*entry{
		{added: acknowledged},
		{added: acknowledged, removed: acknowledged},
		{added: acknowledged, removed: unknown},
		{added: unknown},
		{added: refused},
		{added: acknowledged, removed: acknowledged, blind: true},
	}}}
	for _, tc := range []struct{ name, body, want string }{
		{"only the certain entry", `{"stock":{"1":1}}`, ""},
		{"all possible entries", `{"stock":{"1":1,"4":1},"flags":{"3":1,"6":1},"count":6}`, ""},
		{"lost", `{"stock":{"4":1}}`, "entry 1 was acknowledged but is missing"},
		{"doubled", `{"stock":{"1":2}}`, "entry 1 is 2"},
		{"back", `{"stock":{"1":1},"flags":{"2":1}}`, "entry 2 was removed but is back"},
		{"refused", `{"stock":{"1":1,"5":1}}`, "entry 5 was refused"},
		{"invented", `{"stock":{"1":1,"7":1}}`, "no client wrote entry 7"},
		{"saves added up", `{"stock":{"1":1},"flags":{"6":1},"count":12}`, "count is 12, want 6"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d, err := k.decode(Response{Status: http.StatusOK, Body: []byte(tc.body)})
			if err == nil {
				err = k.checkComplete(d)
			}
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}
