# Merge rules of the exact replay: concurrent changes of a quantity add up, also below 0.
items.*: sum
