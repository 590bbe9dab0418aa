// A right resolver, and the bugs of TestBugs. The configuration selects one. merge.js is the same in JavaScript.
package main

import (
	"cmp"
	"embed"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type task struct {
	Title   string            `json:"title"`
	Owner   string            `json:"owner"`
	Done    bool              `json:"done"`
	Account int64             `json:"account"`
	Gold    uint32            `json:"gold"`
	Style   style             `json:"style"`
	Labels  map[string]string `json:"labels"`
	Tags    []string          `json:"tags"`
	Items   []item            `json:"items"`
	Total   int64             `json:"total"`
}

type style struct {
	Color string `json:"color"`
	Size  int64  `json:"size"`
}

type item struct {
	ID   string `json:"id"`
	Qty  int64  `json:"qty"`
	Note string `json:"note"`
}

var (
	bug          string
	returnsEarly bool
)

// configure takes "BUG true" or "BUG false".
//
//go:wasmexport dynamo_configure_v1
func configure(text unsafe.Pointer, length uint32) int32 {
	words := strings.Fields(string(unsafe.Slice((*byte)(text), length)))
	bug, returnsEarly = words[0], words[1] == "true"
	return 0
}

//go:embed samples/*.json
var samples embed.FS

var _ = features.Enable(features.Options{Samples: features.Files(samples)})

var _ = merge3.JSON(func(base, older, newer task) (task, error) {
	return withEarlyReturns(mergeTasks, base, older, newer), nil
})

func main() {}

func withEarlyReturns[T any](merge func(base, older, newer T) T, base, older, newer T) T {
	if returnsEarly && reflect.DeepEqual(older, base) {
		return newer
	}
	if returnsEarly && reflect.DeepEqual(newer, base) {
		return older
	}
	return merge(base, older, newer)
}

func pick[T comparable](base, older, newer T) T {
	if newer != base {
		return newer
	}
	return older
}

func mergeTasks(base, older, newer task) task {
	t := task{
		Title:   mergeTitle(base.Title, older.Title, newer.Title),
		Owner:   pick(base.Owner, older.Owner, newer.Owner),
		Done:    pick(base.Done, older.Done, newer.Done),
		Account: pick(base.Account, older.Account, newer.Account),
		Gold:    mergeGold(base.Gold, older.Gold, newer.Gold),
		Style:   withEarlyReturns(mergeStyle, base.Style, older.Style, newer.Style),
		Labels:  mergeLabels(base.Labels, older.Labels, newer.Labels),
		Tags:    mergeTags(base.Tags, older.Tags, newer.Tags),
		Items:   mergeItems(base.Items, older.Items, newer.Items),
	}
	for _, it := range t.Items {
		t.Total += it.Qty
	}
	switch bug {
	case "forgets-field":
		t.Owner = ""
	case "forgets-flag":
		t.Done = false
	case "rounds-id":
		t.Account = int64(float32(t.Account))
	case "total-is-stale":
		t.Total = pick(base.Total, older.Total, newer.Total)
	}
	return t
}

func mergeTitle(base, older, newer string) string {
	title := pick(base, older, newer)
	switch bug {
	case "newer-overwrites":
		return newer
	case "older-wins":
		return pick(base, newer, older)
	case "cleared-text-returns":
		return cmp.Or(title, base)
	case "cuts-text":
		return title[:min(len(title), 16)]
	}
	return title
}

func mergeGold(base, older, newer uint32) uint32 {
	switch {
	case bug == "count-ignores-base":
		return older + newer
	case bug == "count-has-wrong-sign":
		return max(newer+base, older) - older
	case bug == "count-wraps":
		return older + newer - base
	case bug == "equal-changes-count-once" && older == newer:
		return newer
	case bug == "count-is-overwritten":
		return pick(base, older, newer)
	}
	return max(older+newer, base) - base
}

func mergeStyle(base, older, newer style) style {
	s := style{Size: pick(base.Size, older.Size, newer.Size)}
	if bug != "forgets-nested-field" {
		s.Color = pick(base.Color, older.Color, newer.Color)
	}
	return s
}

// isKept decides whether a member of a map or list stays, given which of the three values have it.
func isKept(kind string, inBase, inOlder, inNewer bool) bool {
	if bug == kind+"-removal-returns" {
		return true
	}
	if bug == kind+"-addition-lost" && !inNewer {
		return false
	}
	return !inBase || (inOlder && inNewer)
}

func mergeLabels(base, older, newer map[string]string) map[string]string {
	labels := map[string]string{}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(older)), slices.Collect(maps.Keys(newer))) {
		o, inBase := base[name]
		a, inOlder := older[name]
		b, inNewer := newer[name]
		if isKept("map", inBase, inOlder, inNewer) {
			labels[name] = cmp.Or(pick(o, a, b), a, b)
		}
	}
	return labels
}

func mergeTags(base, older, newer []string) []string {
	all := slices.Sorted(slices.Values(slices.Concat(older, newer)))
	if bug != "list-repeats" {
		all = slices.Compact(all)
	}
	tags := []string{}
	for _, tag := range all {
		if isKept("list", slices.Contains(base, tag), slices.Contains(older, tag), slices.Contains(newer, tag)) {
			tags = append(tags, tag)
		}
	}
	return tags
}

func mergeItems(base, older, newer []item) []item {
	byID := map[string]*[3]*item{}
	for i, list := range [][]item{base, older, newer} {
		for _, it := range list {
			if byID[it.ID] == nil {
				byID[it.ID] = new([3]*item)
			}
			byID[it.ID][i] = &it
		}
	}
	items := []item{}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		switch o, a, b := byID[id][0], byID[id][1], byID[id][2]; {
		case a != nil && b != nil:
			items = append(items, withEarlyReturns(mergeItem, *cmp.Or(o, &item{}), *a, *b))
		case o == nil:
			items = append(items, *cmp.Or(a, b))
		}
	}
	return items
}

func mergeItem(base, older, newer item) item {
	it := item{ID: newer.ID, Qty: older.Qty + newer.Qty - base.Qty}
	if bug != "forgets-field-of-element" {
		it.Note = pick(base.Note, older.Note, newer.Note)
	}
	return it
}
