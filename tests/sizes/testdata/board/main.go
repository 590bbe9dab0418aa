// Command board merges the cards of a board, each as a whole.
package main

import "dynamo/resolver/guest/merge3"

type card struct {
	Title    string `json:"title"`
	Assignee string `json:"assignee"`
	Minutes  int    `json:"minutes"`
}

type board struct {
	Cards map[string]card `json:"cards"`
}

var _ = merge3.JSON(func(base, older, newer board) (board, error) {
	merged := board{Cards: map[string]card{}}
	for id, c := range newer.Cards {
		was, existed := base.Cards[id]
		if isChanged := !existed || c != was; isChanged {
			merged.Cards[id] = c
		}
	}
	for id, c := range older.Cards {
		_, isTaken := merged.Cards[id]
		_, isKept := newer.Cards[id]
		if !isTaken && (isKept || c != base.Cards[id]) {
			merged.Cards[id] = c
		}
	}
	return merged, nil
})

func main() {}
