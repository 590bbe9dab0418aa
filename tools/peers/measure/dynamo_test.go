package measure

import (
	"context"
	"errors"
	"fmt"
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

func TestEqualTermsGiveUpDefaultsOfDynamo(t *testing.T) {
	var request string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request = fmt.Sprintf("r=%s keyed=%t", r.URL.Query().Get("r"), r.Header.Get("Idempotency-Key") != "")
		w.Header().Set(dynamo.HeaderNode, "n1")
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, `{"status":204}`+"\n")
	}))
	defer server.Close()
	conn, err := dialDynamo(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.close()
	get := newDataset(1, 1).mixed(1, uniform(1))
	batch := func(ctx context.Context, c *client) (bool, error) {
		return false, c.putAll(ctx, []entry{{key: "k", value: []byte("v")}})
	}
	c := newClient(0, conn)
	for _, test := range []struct {
		do   step
		want string
	}{
		{withStaleReads(get), "r=1 keyed=false"},
		{get, "r= keyed=false"},
		{withoutIdempotencyKeys(batch), "r= keyed=false"},
		{batch, "r= keyed=true"},
	} {
		if _, err := test.do(t.Context(), c); err != nil || request != test.want {
			t.Errorf("the request has %s, %v; want %s", request, err, test.want)
		}
	}
}
