package measure

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	dynamo "dynamo/client"
)

func TestCheapAnswersOfDynamoAreWrong(t *testing.T) {
	for _, test := range []struct {
		name        string
		inexact     string // the method whose response is inexact
		siblings    bool
		wrongRead   bool
		wrongWrite  bool
		wrongUpdate bool
	}{
		{name: "exact"},
		{name: "inexact read", inexact: http.MethodGet, wrongRead: true, wrongUpdate: true},
		{name: "inexact write", inexact: http.MethodPut, wrongWrite: true, wrongUpdate: true},
		{name: "siblings", siblings: true, wrongRead: true, wrongUpdate: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(dynamo.HeaderNode, "n1")
				if r.Method == test.inexact {
					w.Header().Set(dynamo.HeaderInexact, "no-context")
				}
				switch {
				case r.Method != http.MethodGet:
					w.WriteHeader(http.StatusNoContent)
				case test.siblings:
					w.WriteHeader(http.StatusMultipleChoices)
					_, _ = io.WriteString(w, `{"siblings":[{},{}]}`)
				default:
					_, _ = io.WriteString(w, "1")
				}
			}))
			defer server.Close()
			c, err := dialDynamo(server.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.close()
			check := func(call string, err error, wrong bool) {
				if (wrong && !errors.Is(err, errWrong)) || (!wrong && err != nil) {
					t.Errorf("%s = %v; want a wrong result: %t", call, err, wrong)
				}
			}

			_, _, err = c.read(t.Context(), "k")
			check("read", err, test.wrongRead)
			_, err = c.replace(t.Context(), entry{key: "k"}, version{})
			check("replace", err, test.wrongWrite)
			_, err = c.tryUpdate(t.Context(), "k", func(old []byte) ([]byte, error) { return old, nil })
			check("tryUpdate", err, test.wrongUpdate)
		})
	}
}
