// Command shopping-list starts the example's cluster and serves the files of its page. Run it with
// "make shopping-list".
package main

import "dynamo/examples/internal/webapp"

func main() { webapp.Main("examples/shopping-list") }
