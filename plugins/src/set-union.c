// set-union merges JSON arrays as sets. The result is their union, sorted by canonical text.
// Elements may be any JSON value; 1 and 1.0 are the same element.
#define ROOT ARRAY
#define ROOT_ERROR "not an array"
#define RULE SET
#include "../lib/rules.h"
