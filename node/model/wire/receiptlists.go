package wire

import "dynamo/node/model/causal"

// ReceiptLists returns the field Receipts of an ObjectsPut or a MintReply with n writes. It is nil if no write has a
// receipt, which keeps the lists out of the message.
func ReceiptLists(n int, receipts func(i int) []causal.Receipt) (lists [][]causal.Receipt) {
	for i := range n {
		list := receipts(i)
		if len(list) == 0 {
			continue
		}
		if lists == nil {
			lists = make([][]causal.Receipt, n)
		}
		lists[i] = list
	}
	return lists
}
