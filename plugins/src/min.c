// min: the smallest JSON number, compared exactly, as decimals.
#define DIRECTION (-1)
#include "../lib/extreme.h"
