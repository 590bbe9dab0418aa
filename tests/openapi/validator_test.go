package openapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// validator sends requests to a node, and checks them and their responses against its document.
type validator struct {
	t         *testing.T
	url       string
	document  *openapi3.T
	router    routers.Router
	succeeded map[string]bool // by operation ID
}

func newValidator(t *testing.T, c *testcluster.Cluster) *validator {
	v := &validator{t: t, url: c.Node("n1").URL(), succeeded: map[string]bool{}}
	resp, err := c.Client("n1").Do(t.Context(), client.Request{Method: "GET", Path: "/v1/openapi.json"})
	assert.OK(v.t, err)
	// The served document allows additional fields, for later releases. This one must send none.
	strict := bytes.ReplaceAll(resp.Body, []byte(`"properties":`), []byte(`"additionalProperties":false,"properties":`))
	v.document, err = openapi3.NewLoader().LoadFromData(strict)
	assert.OK(v.t, err)
	assert.OK(v.t, v.document.Validate(t.Context()))
	v.document.Servers = nil
	v.router, err = legacy.NewRouter(v.document)
	assert.OK(v.t, err)
	for _, mediaType := range []string{"application/wasm", "multipart/mixed", "application/x-ndjson", "text/event-stream", "application/vnd.dynamo.calls"} {
		openapi3filter.RegisterBodyDecoder(mediaType, openapi3filter.FileBodyDecoder)
	}
	for _, mediaType := range []string{"application/merge-patch+json", "application/vnd.dynamo.change+json"} {
		openapi3filter.RegisterBodyDecoder(mediaType, openapi3filter.JSONBodyDecoder)
	}
	return v
}

// call sends "METHOD TARGET [BODY]" with headers of the form "Name: value", and returns the body.
func (v *validator) call(wantStatus int, request string, headers ...string) []byte {
	v.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequestWithContext(v.t.Context(), parts[0], v.url+parts[1], strings.NewReader(parts[2]))
	assert.OK(v.t, err)
	if parts[2] != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	route, pathParams, err := v.router.FindRoute(req)
	assert.OK(v.t, err)
	op := route.Operation
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		req.Header.Set(name, value)
		if name != "Accept" && name != "Content-Type" && op.Parameters.GetByInAndName("header", name) == nil {
			v.t.Errorf("%s: request header %s is not described", request, name)
		}
	}
	options := &openapi3filter.Options{IncludeResponseStatus: true, AuthenticationFunc: openapi3filter.NoopAuthenticationFunc}
	input := &openapi3filter.RequestValidationInput{Request: req, Route: route, PathParams: pathParams, Options: options}
	if err := openapi3filter.ValidateRequest(v.t.Context(), input); err != nil {
		v.t.Errorf("%s: %.500v", request, err)
	}

	resp, err := (&http.Client{Timeout: testcluster.Timeout}).Do(req)
	assert.OK(v.t, err)
	defer resp.Body.Close()
	body := v.readBody(resp)
	if resp.StatusCode != wantStatus {
		v.t.Errorf("%s: status %d, want %d: %s", request, resp.StatusCode, wantStatus, body)
	}
	output := &openapi3filter.ResponseValidationInput{RequestValidationInput: input, Status: resp.StatusCode, Header: resp.Header, Options: options}
	if err := openapi3filter.ValidateResponse(v.t.Context(), output.SetBodyBytes(body)); err != nil {
		v.t.Errorf("%s: %.500v", request, err)
	}
	if described := op.Responses.Status(resp.StatusCode); described != nil {
		v.succeeded[op.OperationID] = v.succeeded[op.OperationID] || resp.StatusCode < 300
		for name := range resp.Header {
			if strings.HasPrefix(name, "X-Dynamo-") && name != client.HeaderNode && described.Value.Headers[name] == nil {
				v.t.Errorf("%s: response header %s is not described", request, name)
			}
		}
	}
	return body
}

// readBody reads a whole body, or an event stream up to the end of its snapshot.
func (v *validator) readBody(resp *http.Response) (body []byte) {
	for r := bufio.NewReader(resp.Body); ; {
		line, err := r.ReadBytes('\n')
		body = append(body, line...)
		if err == io.EOF || string(line) == "event: ready\n" {
			return body
		}
		assert.OK(v.t, err)
	}
}

// checkLines validates the JSON after prefix in each line that has it.
func (v *validator) checkLines(schema, prefix string, body []byte) {
	v.t.Helper()
	lines := slices.DeleteFunc(slices.Collect(bytes.Lines(body)), func(l []byte) bool { return !bytes.HasPrefix(l, []byte(prefix)) })
	if len(lines) == 0 {
		v.t.Errorf("no %s in %q", schema, body)
	}
	for _, line := range lines {
		var item any
		assert.OK(v.t, json.Unmarshal(line[len(prefix):], &item))
		if err := v.document.Components.Schemas[schema].Value.VisitJSON(item); err != nil {
			v.t.Errorf("%s: %.500v", line, err)
		}
	}
}
