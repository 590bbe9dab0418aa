votes: sum
