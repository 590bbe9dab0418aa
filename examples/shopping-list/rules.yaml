# A list looks like {"additions": {"ID": {"name": "milk", "quantity": 1, "bought": false}}}. Objects are merged field
# by field, so additions need no rule. This one keeps a tick from bringing back an entry that was removed meanwhile.
additions.*.quantity: sum

# A stored list can also have entries without an id: {"items": [{"name": "milk", "quantity": 2, "bought": false}]}.
items: list by name
items.*.quantity: sum
