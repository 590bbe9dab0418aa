package bulk

import (
	"strings"
	"testing"
)

func TestRecordsInsideOneObject(t *testing.T) {
	for file, want := range map[string]string{
		`{"elements":[{"id":"H"}]}`:                                         `jq '.elements'`,
		"{\n  \"tags\": [1],\n  \"elements\": [\n    {\"ID\": 1}\n  ]\n}":   `jq '.elements'`,
		"{\"total_rows\":2,\"rows\":[\r\n{\"id\":1},\r\n{\"id\":2}\r\n]}\n": `jq '.rows'`,
		`{"hits":{"total":{"value":1},"hits":[{"_id":"a"}]}}`:               `jq '.hits.hits'`,
		`{"Ann's list":[{"id":1}]}`:                                         `jq '.["Ann\u0027s list"]'`,
		`{"users":{"ann":{"id":1},"bob":{"id":2}}}`:                         `jq '.users[]'`,
		`{"name":"x","lines":[{"sku":1}]}`:                                  "",
	} {
		records, log := parse(file, SourceOptions{Keys: []string{"id"}})
		if records != "" || !strings.Contains(log, want) || strings.Contains(log, "jq") != (want != "") {
			t.Errorf("%s: got the records %q and the messages %s", file, records, log)
		}
	}
}
