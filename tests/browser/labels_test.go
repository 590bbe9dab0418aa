package browser

// The elements of the console that the tests use, by role and accessible name.

func button(name string) element { return element{"button", name} }
func link(name string) element   { return element{"link", name} }

// Tutorial "Make a conflict".
func startTutorial() element             { return link("Make a conflict") }
func createCart() element                { return button("Create the cart") }
func moreOf(client, item string) element { return button(client + ": more " + item) }
func saveCart(client string) element     { return button("Save " + client + "’s cart") }
func mergeCarts() element                { return button("Use the built-in resolver “cart”") }
func writeMerged() element               { return button("Write the merged cart") }
func deleteTour() element                { return button("Delete the keyspace") }

// Keys.
func prefix() element   { return element{"searchbox", "Prefix"} }
func search() element   { return button("Search") }
func nextPage() element { return link("Next page") }

// One key.
func edit() element     { return button("Edit") }
func newValue() element { return element{"textbox", "New value"} }
func save() element     { return button("Save") }

// Testing a resolver.
func newModule() element {
	return button("Drop a module, a script or merge rules here or choose a file")
}
func rules() element                     { return element{"textbox", "Rules"} }
func testRules() element                 { return button("Test rules") }
func mergedValue() element               { return element{"generic", "Merged value"} }
func samples() element                   { return element{"textbox", "Samples"} }
func activate() element                  { return button("Activate for *") }
func startShadow() element               { return button("Start shadow test") }
func openCandidate(name string) element  { return button("Open candidate " + name) }
func closeCandidate(name string) element { return button("Close candidate " + name) }

// Adding a node.
func field(name string) element { return element{"textbox", name} }
func zone() element             { return element{"combobox", "Zone"} }
func showPlan() element         { return button("Show the plan") }
func addNode(id string) element { return button("Add " + id) }

// Removing a node.
func decommission() element              { return button("Decommission…") }
func decommissionNode(id string) element { return button("Decommission " + id) }
func replaceOrRemove(id string) element  { return link("Replace or remove " + id) }

// Token dialog.
func token() element    { return element{"textbox", "Token"} }
func setToken() element { return button("Set token") }
func askToken() element { return button("Token") }
