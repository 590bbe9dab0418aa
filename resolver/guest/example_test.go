package guest_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dynamo/resolver/guest"
	"dynamo/resolver/sandbox/frame"
)

// A resolver for lists with one entry on each line. Sorting makes the result independent of the
// order of the siblings.
func ExampleResolver() {
	merge := func(siblings []guest.Sibling) (guest.Result, error) {
		var entries []string
		for _, s := range siblings {
			entries = append(entries, strings.Split(string(s.Value), "\n")...)
		}
		slices.Sort(entries)
		return guest.Value("text/plain", []byte(strings.Join(slices.Compact(entries), "\n"))), nil
	}
	_ = guest.Resolver(merge) // in a module, at package level: var _ = guest.Resolver(merge)

	// Answer calls the function as the store does.
	request := frame.Request{Siblings: []frame.Sibling{{Value: []byte("plums\napples")}, {Value: []byte("apples\npears")}}}
	answer := guest.Answer(frame.AppendRequest(nil, request), func(r guest.Request) (guest.Result, error) { return merge(r.Siblings) })
	response, err := frame.DecodeResponse(answer, len(request.Siblings), 1<<20)
	if err != nil {
		panic(err)
	}
	fmt.Println(string(response.Payload))
	// Output:
	// apples
	// pears
	// plums
}

// A counter that adds up concurrent changes. It also handles the merges that have no ancestor.
func ExampleRequestResolver() {
	merge := func(r guest.Request) (guest.Result, error) {
		var counts []int
		for _, s := range r.Siblings {
			n, err := strconv.Atoi(string(s.Value))
			if err != nil {
				return guest.Result{}, err // readers get the siblings
			}
			counts = append(counts, n)
		}
		var merged int
		switch {
		case r.Ancestor != nil:
			before, err := strconv.Atoi(string(r.Ancestor.Value))
			if err != nil {
				return guest.Result{}, err
			}
			merged = counts[0] + counts[1] - before
		case r.New:
			merged = counts[0] + counts[1]
		default: // the changes are unknown, and a sum would count them again in every merge
			merged = slices.Max(counts)
		}
		return guest.Value("text/plain", []byte(strconv.Itoa(merged))), nil
	}
	_ = guest.RequestResolver(merge) // in a module, at package level

	five, six, seven := frame.Sibling{Value: []byte("5"), Ancestor: true}, frame.Sibling{Value: []byte("6")}, frame.Sibling{Value: []byte("7")}
	for _, c := range []struct {
		name    string
		request frame.Request
	}{
		{"from 5", frame.Request{Siblings: []frame.Sibling{five, six, seven}}},
		{"from no value", frame.Request{Siblings: []frame.Sibling{six, seven}, New: true}},
		{"from an unknown value", frame.Request{Siblings: []frame.Sibling{six, seven}}},
	} {
		response, err := frame.DecodeResponse(guest.Answer(frame.AppendRequest(nil, c.request), merge), len(c.request.Siblings), 1<<20)
		if err != nil {
			panic(err)
		}
		fmt.Printf("6 and 7 %s: %s\n", c.name, response.Payload)
	}
	// Output:
	// 6 and 7 from 5: 8
	// 6 and 7 from no value: 13
	// 6 and 7 from an unknown value: 7
}

// An update function whose operation is the number to add. A module registers it with package features.
func ExampleAnswerUpdate() {
	add := func(r guest.UpdateRequest) (guest.Result, error) {
		change, err := strconv.Atoi(string(r.Operation))
		if err != nil {
			return guest.Result{}, fmt.Errorf("the operation must be an integer, not %q", r.Operation)
		}
		count := 0
		if !r.Value.Deleted {
			if count, err = strconv.Atoi(string(r.Value.Value)); err != nil {
				return guest.Result{}, err
			}
		}
		return guest.Value("text/plain", []byte(strconv.Itoa(count+change))), nil
	}

	for _, operation := range []string{"2", "two"} {
		request := frame.UpdateRequest{Value: frame.Sibling{Value: []byte("5")}, Operation: []byte(operation)}
		response, err := frame.DecodeResponse(guest.AnswerUpdate(frame.AppendUpdate(nil, request), add), 0, 1<<20)
		if err != nil {
			panic(err)
		}
		fmt.Printf("refused: %t, %s\n", response.Status == frame.StatusError, response.Payload)
	}
	// Output:
	// refused: false, 7
	// refused: true, the operation must be an integer, not "two"
}
