// Command text-editor starts the example's cluster and serves the files of its page. Run it with
// "make text-editor".
package main

import "dynamo/examples/internal/webapp"

func main() { webapp.Main("examples/text-editor") }
