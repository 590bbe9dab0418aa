package client

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestScanPassesEmptyPagesAndEndsWithError(t *testing.T) {
	pages := map[string]string{
		"":  `{"keys":[{"key":"a","value_base64":"MQ=="}],"next":"a"}`,
		"a": `{"keys":[],"next":"b"}`,
		"b": `{"keys":[{"key_base64":"/w=="}],"next":"invalid"}`,
	}
	c := serve(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, pages[r.FormValue("after")]) })
	var got []string
	for e, err := range c.Scan(t.Context(), "ks", ScanOptions{Values: true}) {
		got = append(got, fmt.Sprintf("%s=%s %v", e.Key, e.Value.Bytes, err == nil))
	}
	if want := []string{"a=1 true", "\xff= true", "= false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestScanAsksForMoreAfterAFullPage(t *testing.T) {
	for pageSize, want := range map[int][]string{0: {"", "1000", "1000", ""}, 100: {"100", "100", "100", "100"}} {
		limits := make(chan string, len(want))
		c := serve(t, func(w http.ResponseWriter, r *http.Request) {
			page := len(limits)
			limits <- r.FormValue("limit")
			keys := slices.Repeat([]string{`{"key":"k"}`}, []int{100, 1000, 7, 0}[page])
			fmt.Fprintf(w, `{"keys":[%s],"next":%q}`, strings.Join(keys, ","), "kkk"[page:])
		})
		for _, err := range c.Scan(t.Context(), "ks", ScanOptions{PageSize: pageSize}) {
			assert.OK(t, err)
		}
		if got := []string{<-limits, <-limits, <-limits, <-limits}; !slices.Equal(got, want) {
			t.Errorf("page size %d: got the limits %q, want %q", pageSize, got, want)
		}
	}
}
