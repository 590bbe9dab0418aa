package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// TestBatchOrder runs testdata/batchorder.txt, which the other clients' tests read too.
func TestBatchOrder(t *testing.T) {
	text, err := os.ReadFile("testdata/batchorder.txt")
	assert.OK(t, err)
	for line := range strings.Lines(string(text)) {
		script, want, isCase := strings.Cut(strings.TrimSpace(line), " => ")
		if !isCase || strings.HasPrefix(line, "#") {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			words := strings.Fields(script)
			items, answers := parseBatchCase(words[1:])
			c := memoryClient(t, 1, answers.serve)
			results, _ := c.Batch(t.Context(), "ks", items, BatchOptions{IdempotencyKey: strings.Trim(words[0], "-")})
			var got []string
			for _, r := range results {
				got = append(got, describeBatchResult(r))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%s: got %s, want %s", script, got, want)
			}
		})
	}
}

// scriptedAnswers has the remaining answers of each item, by its value.
type scriptedAnswers map[string][]string

func parseBatchCase(words []string) (items []BatchItem, answers scriptedAnswers) {
	answers = scriptedAnswers{}
	for i, word := range words {
		fields := strings.Split(word, ":")
		key, name, _ := strings.Cut(fields[1], "/")
		item := BatchItem{Op: BatchApply, Key: key, IdempotencyKey: name, Value: fmt.Append(nil, i)}
		if fields[0] != "apply" {
			item.Op = BatchPut
		}
		if fields[0] == "ttl" {
			item.TTL = time.Minute
		}
		items = append(items, item)
		answers[string(item.Value)] = strings.Split(fields[2], ",")
	}
	return items, answers
}

func (s scriptedAnswers) serve(w http.ResponseWriter, r *http.Request) {
	var values []string
	for decoder := json.NewDecoder(r.Body); decoder.More(); {
		var line struct {
			Value []byte `json:"value_base64"`
		}
		if decoder.Decode(&line) != nil {
			return
		}
		values = append(values, string(line.Value))
	}
	if len(values) > 3 {
		writeProblem(w, 413, Error{Status: 413, Code: "too_large"})
		return
	}
	for _, value := range values {
		answer := "refused" // a skipped line
		if rest := s[value]; len(rest) > 0 {
			answer, s[value] = rest[0], rest[min(1, len(rest)-1):]
		}
		fmt.Fprintln(w, map[string]string{
			"ok":       `{"status":204}`,
			"expires":  `{"status":204,"expires":"2100-01-01T00:00:00Z"}`,
			"replayed": `{"status":204,"replayed":true}`,
			"refused":  `{"status":422,"code":"refused"}`,
			"down":     `{"status":503,"code":"down"}`,
			"unsure":   `{"status":503,"code":"unsure","maybe_stored":true}`,
		}[answer])
	}
}

func describeBatchResult(r BatchResult) string {
	e, responded := errors.AsType[*Error](r.Err)
	switch {
	case responded:
		return e.Code
	case errors.Is(r.Err, ErrBatchStopped) && !MaybeStored(r.Err):
		return "batch_stopped"
	case errors.Is(r.Err, ErrTTLIgnored):
		return "ttl_ignored"
	case r.Err != nil:
		return r.Err.Error()
	}
	return cmp.Or(r.Value.Inexact, "ok")
}
