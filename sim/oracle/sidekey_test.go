package oracle

import (
	"net/http"
	"strings"
	"testing"
	"time"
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
			if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

// Only a write that was still running when the lease expired excuses a missing entry.
func TestLateWriteToLease(t *testing.T) {
	const deadline = 8 * time.Second
	for _, tc := range []struct {
		name                      string
		renewedUntil, ended       time.Duration
		operation                 bool
		wantLapsed, wantPermanent bool
	}{
		{name: "in time", ended: 6 * time.Second, operation: true},
		{name: "late PUT", ended: 9 * time.Second, wantLapsed: true},
		{name: "late PATCH", ended: 9 * time.Second, operation: true, wantLapsed: true, wantPermanent: true},
		{name: "renewed meanwhile", renewedUntil: 12 * time.Second, ended: 9 * time.Second, operation: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := sideLedger{entries: []*entry{{added: acknowledged}}}
			l.renew(acknowledged, max(deadline, tc.renewedUntil), time.Minute)
			l.checkLapse(deadline, tc.ended, tc.operation)
			if err := l.checkComplete(sideDocument{}); (err == nil) != tc.wantLapsed {
				t.Errorf("an empty value gives %v", err)
			}
			if got := l.goneAfter == forever; got != tc.wantPermanent {
				t.Errorf("may be permanent: got %t, want %t", got, tc.wantPermanent)
			}
		})
	}
}
