# A list looks like {"items": [{"name": "milk", "quantity": 2, "bought": false}]}.
items: list by name
items.*.quantity: sum
