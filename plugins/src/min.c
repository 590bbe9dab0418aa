// min selects the smallest JSON number. Numbers are compared exactly, as decimals.
#define DIRECTION (-1)
#include "../lib/extreme.h"
