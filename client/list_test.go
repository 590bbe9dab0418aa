package client

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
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
