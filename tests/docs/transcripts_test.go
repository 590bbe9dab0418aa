package docs

import (
	"regexp"
	"strings"
	"testing"
)

// TestQuotedTranscripts checks that the messages in the internals are excerpts of the recorded transcripts. An
// excerpt may leave out lines, but not change or reorder them.
func TestQuotedTranscripts(t *testing.T) {
	var transcripts []string
	walk(t, ".txt", func(name string) {
		if strings.HasPrefix(name, "sim/testdata/transcripts/") {
			transcripts = append(transcripts, read(t, name))
		}
	})
	message := regexp.MustCompile(`(?m)^  n\d -> n\d  `)
	excerpts := 0
	for _, page := range manualPages(t) {
		for _, block := range codeBlock.FindAllString(read(t, page), -1) {
			if !message.MatchString(block) {
				continue
			}
			excerpts++
			lines := strings.Split(block, "\n")
			if !isExcerptOfAny(lines[1:len(lines)-1], transcripts) {
				t.Errorf("%s quotes messages that no transcript has:\n%s", page, block)
			}
		}
	}
	if excerpts < 20 {
		t.Errorf("found %d excerpts, want at least 20", excerpts)
	}
}

func isExcerptOfAny(excerpt, transcripts []string) bool {
	for _, transcript := range transcripts {
		missing := excerpt
		for line := range strings.SplitSeq(transcript, "\n") {
			if len(missing) > 0 && line == missing[0] {
				missing = missing[1:]
			}
		}
		if len(missing) == 0 {
			return true
		}
	}
	return false
}
