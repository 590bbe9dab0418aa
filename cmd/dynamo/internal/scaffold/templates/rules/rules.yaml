# A field that one side changed keeps that change. The rule decides if both sides changed it.
# The rules are changed (the default), whole, latest, latest by FIELD, sum, max, min, set,
# list by FIELD and text.
title: latest
tags: set
options: list by name
options.*.votes: sum
