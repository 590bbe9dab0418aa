count: sum
