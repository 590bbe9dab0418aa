// Command express-session starts the example's cluster and its Express application. Run it with
// "make express-session".
package main

import "dynamo/examples/internal/webapp"

func main() { webapp.MainWithServer("examples/express-session") }
